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
 * @typedef {object} Outcome
 * @property {Call<SingleWrite>} call
 * @property {string} done  What has happened, or was asked for.  It promises nothing that is yet to come.
 * @property {string} [next]  The address to show then.
 *
 * @typedef {Omit<Question, "call"> & Outcome} Action
 */

const TOAST_MS = 6000;
let toastTimer = 0;
let toastAddress = "";
let isPreparing = false;

/**
 * Says how a call has ended.  Bad news stays until it is closed, or its page is left.
 * @param {Content} content
 * @param {boolean} stays
 */
export function toast(content, stays = false) {
  const clear = () => fill(part("toast"));
  clearTimeout(toastTimer);
  toastAddress = location.hash;
  fill(part("toast"), content && h("div", h("div", content), stays && button("Close", clear)));
  if (!stays) toastTimer = setTimeout(clear, TOAST_MS);
}

export function clearToastOfOtherPage() {
  if (toastAddress !== location.hash) toast(null);
}

/**
 * Shows a page, also if it is the one that is shown already.
 * @param {string} address
 */
export function showAnew(address) {
  if (address === location.hash) dispatchEvent(new HashChangeEvent("hashchange"));
  else location.hash = address;
}

export function showAnewButton() {
  return button("Show it as it is now", () => {
    toast(null);
    showAnew(location.hash);
  });
}

/**
 * Reads what a question has to say, and then asks it.  A second press meanwhile does nothing, and a page that was
 * left meanwhile asks nothing.
 * @template T
 * @param {() => Promise<T>} read
 * @param {(facts: T) => unknown} ask
 */
export async function prepareQuestion(read, ask) {
  if (isPreparing) return;
  const address = location.hash;
  isPreparing = true;
  toast("Counting…", true);
  try {
    const facts = await read();
    toast(null);
    if (address === location.hash) ask(facts);
  } catch (error) {
    toast(failure(Failure.of(error)), true);
  }
  isPreparing = false;
}

/**
 * Enter confirms, unless the call destroys something.  Only one question is open at a time.
 * @param {Question} question
 * @returns {Promise<boolean>}
 */
export async function confirm({ verb, title, text, call, destroys }) {
  if (document.querySelector("dialog[open]")) return false;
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
  const address = location.hash;
  toast(`Waiting for ${action.call.db.name}…`, true);
  try {
    const { rows, warning } = await action.call.run();
    const isDone = rows.some(({ done }) => done !== false);
    const isOnItsPage = address === location.hash;
    if (isDone && isOnItsPage && action.next) showAnew(action.next);
    if (isDone) toast([action.done, warning && h("p", warning)], warning !== "");
    else if (warning) toast(["Nothing was done.", h("p", warning)], true);
    else toast(["Nothing was done, because it has changed since you looked. ", isOnItsPage && showAnewButton()], true);
    return isDone;
  } catch (error) {
    toast(failure(Failure.of(error)), true);
    return false;
  } finally {
    refreshAfterWrite();
  }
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
 * A part of a page is redrawn only if it looks different, so the button carries its parameters where that is seen.
 * @param {string} about
 * @param {Action} action
 */
export function actionButton(about, action) {
  const made = writeButton(action.verb, () => act(action), { about });
  if (made) made.dataset.parameters = JSON.stringify(action.call.values);
  return made;
}
