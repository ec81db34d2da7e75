// The page Waiting: the messages that wait for a retry or for a release, and what ends a wait.

import { h } from "./dom.js";
import { paged, tabs } from "./letters.js";
import { live } from "./live.js";
import { exact } from "./text.js";
import { address, badge, card, empty, messageLink, note, stateBadge, table, time } from "./widgets.js";

/**
 * @import { Database, Reader } from "./api.js"
 * @import { Place } from "./app.js"
 * @import { Content } from "./dom.js"
 */

const LISTS = {
  held_waits: { page: "message", about: "held in the database" },
  outbox_retries: { page: "outbox", about: "in the outbox, on the way back to a consumer's queue" },
};

/** @param {{ awaits_release: boolean }} row */
export function releaseBadge({ awaits_release }) {
  return awaits_release && badge("waits for a release", "plain");
}

/** @param {Wait} message */
function isServed({ consumer_state }) {
  return consumer_state === "consuming";
}

/** @param {Wait} message */
function obstacle({ consumer_state }) {
  if (consumer_state === null) return "It has no consumer, so it waits until one is defined for its queue.";
  if (consumer_state === "waiting") return "Its consumer is not running, and the page Now says why.";
  return `Its consumer is ${consumer_state}, so it is not handled until that is resumed.`;
}

/** @param {Wait} message */
function releaseText({ is_endpoint }) {
  return [
    "Its consumer cannot read it yet. It waits for a deploy that registers its version, or that no longer names its " +
      "event in consumer_defer(). ",
    is_endpoint
      ? "When the application's old instances have gone after that, press Resume on the page Now."
      : "That deploy releases it.",
  ];
}

/**
 * What a message waits for.
 * @param {Wait} message
 * @returns {Content}
 */
export function waitText(message) {
  const hindrance = !isServed(message) && [" ", obstacle(message)];
  if (message.awaits_release) return [releaseText(message), hindrance];
  if (message.due_at === null) return ["It waits for its turn among the messages of its key.", hindrance];
  return ["Its next attempt is due at ", time(message.due_at), ".", hindrance];
}

/**
 * @param {Database} db
 * @param {string} page
 * @param {Rows["held_waits"][]} messages
 */
function waitTable(db, page, messages) {
  const consumer = (/** @type {Rows["held_waits"]} */ m) => [
    exact(m.consumer),
    !isServed(m) && [" ", stateBadge(m.consumer_state ?? "dropped")],
  ];
  const releases = messages.filter((message) => message.awaits_release);
  const kinds = Map.groupBy(releases, ({ is_endpoint }) => is_endpoint);
  return [
    table(messages, ({ id }) => id, [
      { heading: "Message", cell: (m) => messageLink(page, db, m) },
      { heading: "Type", cell: (m) => (m.type === null ? "–" : exact(m.type)) },
      { heading: "Reason", cell: (m) => h("p.clamp", m.error ?? "–"), kind: "wide" },
      { heading: "Consumer", cell: consumer },
      { heading: "Due", cell: (m) => releaseBadge(m) || time(m.due_at) },
    ]),
    [...kinds.values()].map(([first]) => first && note(releaseBadge(first), " ", releaseText(first))),
  ];
}

/**
 * The messages of one of the two views in which they can wait.
 * @param {Database} db
 * @param {keyof typeof LISTS} statement
 * @param {Place["parameters"]} parameters  The one that is named like the statement says where its page begins.
 */
function waitList(db, statement, parameters) {
  const { page, about } = LISTS[statement];
  const after = parameters[statement] ?? "0";
  const at = (/** @type {string} */ id) => address("retries", { [statement]: id }, db);
  const ask = (/** @type {Reader} */ reader) => reader.rows(statement, after);
  return live(db, ask, ({ calls, value: messages }) =>
    card(
      [db.name, h("span.muted", about)],
      calls,
      messages.length === 0 && empty("None."),
      paged(messages, (rows) => waitTable(db, page, rows), {
        first: after !== "0" && at("0"),
        next: ({ id }) => at(id),
      }),
    ),
  );
}

/** @param {Place} place */
export function waitingPage({ asked, parameters }) {
  return [
    tabs("retries"),
    h("p.muted", "These messages wait for a retry or a release. They are not dead letters."),
    asked.map((db) => [waitList(db, "held_waits", parameters), waitList(db, "outbox_retries", parameters)]),
  ];
}
