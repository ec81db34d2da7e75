// Retrying or discarding a whole group of dead letters.
//
// A group can grow while its question is open.  So it is counted first, and the calls leave alone what has failed
// since.  They go oldest first, and each takes as many as fit into about a second, since bodies can be large.

import { confirm, prepareQuestion, toast, writeButton } from "./actions.js";
import { Call, Failure, Reader } from "./api.js";
import { element, fill, h } from "./dom.js";
import { errorsOf } from "./groups.js";
import { refreshAfterWrite, refreshAll } from "./live.js";
import { number, plural } from "./text.js";
import { button, failure, openDialog } from "./widgets.js";

/**
 * @import { Database } from "./api.js"
 * @typedef {{ statement: "retry_group" | "discard_group", verb: string, past: string, text: string }} Bulk
 */

const FIRST_COUNT = 20;
const MAX_COUNT = 1000;
const CALL_MS = 1000;

/** @type {Bulk} */
const RETRY = {
  statement: "retry_group",
  verb: "Retry",
  past: "Retried",
  text:
    "One that holds a key runs in its place. Any other joins the end of its queue, " +
    "so it can overwrite the work of newer messages.",
};
/** @type {Bulk} */
const DISCARD = {
  statement: "discard_group",
  verb: "Discard",
  past: "Discarded",
  text: "They are deleted for good. The messages that wait behind them are then handled without them.",
};

/**
 * @param {Database} db
 * @param {Bulk} bulk
 * @param {Rows["groups"]} group
 * @param {string} after  The id that the last call has reached.
 * @param {number} count
 */
function nextCall(db, bulk, group, after, count) {
  return new Call(db, bulk.statement, group.error_group, after, group.last_id, group.last_failed_at, String(count));
}

/**
 * Makes the calls, and shows their progress in a dialog.  Closing that stops them.
 * @param {Database} db
 * @param {Bulk} bulk
 * @param {Rows["groups"]} group
 */
async function run(db, bulk, group) {
  const total = Number(group.letters);
  const bar = element("progress", { max: total, value: 0, ariaLabel: "Progress" });
  const report = () => `${bulk.past} ${number(bar.value)} of ${number(total)}.`;
  const status = h("p", report());
  const stop = button("Stop", () => dialog.close());
  const dialog = openDialog(`${bulk.verb} the dead letters of ${group.consumer}`, bar, status, h("footer", stop));
  /** @type {string | null} */
  let after = "0";
  let count = FIRST_COUNT;
  let warning = "";
  try {
    while (dialog.open && after !== null && BigInt(after) < BigInt(group.last_id)) {
      const began = performance.now();
      /** @type {{ rows: Rows[Bulk["statement"]][], warning: string }} */
      const answer = await nextCall(db, bulk, group, after, count).run();
      after = answer.rows[0]?.reached ?? null;
      bar.value += Number(answer.rows[0]?.done);
      warning ||= answer.warning;
      fill(status, report());
      count = performance.now() - began < CALL_MS ? Math.min(2 * count, MAX_COUNT) : Math.ceil(count / 2);
    }
    const shortfall = dialog.open ? "The others have changed since they were counted." : "You have stopped it.";
    const isShort = bar.value < total;
    toast([report(), isShort && h("p", warning || shortfall)], isShort);
  } catch (error) {
    toast([report(), failure(Failure.of(error))], true);
  }
  dialog.close();
  refreshAfterWrite();
}

/**
 * @param {Database} db
 * @param {Bulk} bulk
 * @param {Rows["groups"] | undefined} group  As it has just been counted.
 */
async function askAndRun(db, bulk, group) {
  if (!group) {
    toast("That group is empty now.");
    refreshAll();
    return;
  }
  const { commonest, variety } = errorsOf(group);
  const isConfirmed = await confirm({
    verb: bulk.verb,
    title: `${bulk.verb} ${plural(group.letters, "dead letter")} of ${group.consumer}?`,
    text: [
      h("div.quote", h("strong", commonest), variety),
      `${bulk.text} This call takes the oldest ones, and more such calls take the rest.`,
    ],
    call: nextCall(db, bulk, group, "0", FIRST_COUNT),
    destroys: bulk === DISCARD,
  });
  if (isConfirmed) await run(db, bulk, group);
}

/**
 * @param {Database} db
 * @param {Rows["groups"]} group
 */
export function groupButtons(db, group) {
  const { error_group, consumer } = group;
  const count = () => new Reader(db).rows("groups", error_group, "0");
  return [DISCARD, RETRY].map((bulk) => {
    const start = () => prepareQuestion(count, ([counted]) => askAndRun(db, bulk, counted));
    return writeButton(bulk.verb, start, { about: `${errorsOf(group).commonest} (${consumer})` });
  });
}
