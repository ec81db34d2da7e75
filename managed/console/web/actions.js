// Calls that change something.  Each is confirmed first, shows its SQL, and is never repeated.

import { Failure, settings } from "./api.js";
import { fill, h, part } from "./dom.js";
import { refreshAfterWrite } from "./live.js";
import { button, failure, openDialog, sqlBlock } from "./widgets.js";

/**
 * @import { Call } from "./api.js"
 * @import { Content } from "./dom.js"
 *
 * @typedef {object} Question
 * @property {string} verb  The label of its buttons.
 * @property {string} title
 * @property {Content} text  What follows from it.
 * @property {Call} call
 * @property {boolean} [destroys]
 *
 * @typedef {Omit<Question, "call"> & { call: Call<SingleWrite>, done: string }} Action
 */

const TOAST_MS = 6000;
let toastTimer = 0;

/**
 * Says how a call has ended.  Bad news stays until it is closed.
 * @param {Content} content
 * @param {boolean} stays
 */
export function toast(content, stays = false) {
  const clear = () => fill(part("toast"));
  clearTimeout(toastTimer);
  fill(part("toast"), content && h("div", h("div", content), stays && button("Close", clear)));
  if (!stays) toastTimer = setTimeout(clear, TOAST_MS);
}

/**
 * Enter confirms, unless the call destroys something.
 * @param {Question} question
 * @returns {Promise<boolean>}
 */
export function confirm({ verb, title, text, call, destroys }) {
  const no = button("Cancel", () => dialog.close());
  const yes = button(verb, () => dialog.close("yes"), { className: destroys ? "danger" : "primary" });
  (destroys ? no : yes).autofocus = true;
  const where = h("p.muted", `In the database ${call.db.name}:`);
  const dialog = openDialog(title, h("div", text), where, sqlBlock(call.sql), h("footer", no, yes));
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue === "yes")));
}

/**
 * Returns whether it was confirmed and has had an effect.
 * @param {Action} action
 */
export async function act(action) {
  if (!(await confirm(action))) return false;
  toast(`Waiting for ${action.call.db.name}…`, true);
  try {
    const { rows, warning } = await action.call.run();
    const isDone = rows.some(({ done }) => done !== false);
    const stale = ["Nothing was done, because it has changed since you looked. ", reloadButton()];
    toast([isDone ? action.done : stale, warning && h("p", warning)], !isDone || warning !== "");
    return isDone;
  } catch (error) {
    toast(failure(Failure.of(error)), true);
    return false;
  } finally {
    refreshAfterWrite();
  }
}

function reloadButton() {
  return button("Show it as it is now", () => location.reload());
}

/**
 * A button for something that --read-only forbids.
 * @param {string} label
 * @param {() => unknown} onclick
 * @param {{ className?: string, about?: string }} [options]
 */
export function writeButton(label, onclick, options) {
  return !settings.isReadOnly && button(label, onclick, options);
}

/**
 * @param {string} about
 * @param {Action} action
 */
export function actionButton(about, action) {
  return writeButton(action.verb, () => act(action), { about });
}
