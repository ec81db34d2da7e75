// Parts of a page that ask databases, and redraw themselves.
//
// Each database is asked by itself, so a frozen one delays no other.  One that is late or fails is always named,
// because silence must not look like health.

import { Failure, Reader } from "./api.js";
import { fill, h } from "./dom.js";
import { clock } from "./text.js";
import { button, empty, failure, note } from "./widgets.js";

/**
 * @import { Call, Database } from "./api.js"
 * @import { Content } from "./dom.js"
 */

/**
 * @template T
 * @typedef {{ db: Database, value: T, calls: Call[], at: Date }} Answer
 */

const LATE_MS = 4000;
const MIN_REST_MS = 2000;
const MAX_REST_MS = 600_000;
const REST_AFTER_OUTAGE_MS = 5000;
// Resting this many times as long as it has worked keeps a page below 5 % of a core.
const REST_FACTOR = 25;
// For a while after a write, somebody is waiting to see its effect.
const EAGER_MS = 30_000;
const EAGER_REST_FACTOR = 5;

/** @type {Set<Watch<unknown>>} */
const watches = new Set();
let eagerUntil = 0;

/**
 * Asks one database again and again.
 * @template T
 */
class Watch {
  /** @type {Answer<T> | undefined} */
  answer;
  /** @type {Failure | undefined} */
  error;
  isLate = false;

  #ask;
  #onChange;
  #repeats;
  #timer = 0;
  #isAsking = false;
  #isOutdated = false;

  /**
   * @param {Database} db
   * @param {(reader: Reader) => Promise<T>} ask
   * @param {() => void} onChange
   * @param {boolean} repeats  If not, it asks only until it has an answer.
   */
  constructor(db, ask, onChange, repeats) {
    this.db = db;
    this.#ask = ask;
    this.#onChange = onChange;
    this.#repeats = repeats;
    watches.add(this);
    this.#look();
  }

  /** Asks now, because something has changed. */
  refresh() {
    this.#isOutdated = true;
    if (!this.#isAsking) this.#lookUnlessIdle();
  }

  /** A hidden tab asks nothing, until it is shown and refreshes. */
  #lookUnlessIdle() {
    clearTimeout(this.#timer);
    if (watches.has(this) && !document.hidden && (this.#repeats || !this.answer)) this.#look();
  }

  async #look() {
    const began = performance.now();
    const reader = new Reader(this.db);
    const lateness = setTimeout(() => {
      this.isLate = true;
      this.#onChange();
    }, LATE_MS);
    this.#isAsking = true;
    this.#isOutdated = false;
    try {
      this.answer = { db: this.db, value: await this.#ask(reader), calls: reader.calls, at: new Date() };
      this.error = undefined;
    } catch (error) {
      this.answer = undefined;
      this.error = Failure.of(error);
    }
    clearTimeout(lateness);
    this.isLate = this.#isAsking = false;
    const rest = this.#isOutdated ? 0 : this.#rest(performance.now() - began);
    this.#timer = setTimeout(() => this.#lookUnlessIdle(), rest);
    this.#onChange();
  }

  /**
   * All databases may be on one server, so the parts of a page share its budget.
   * @param {number} worked
   */
  #rest(worked) {
    if (this.error?.code.startsWith("08")) return REST_AFTER_OUTAGE_MS;
    if (performance.now() < eagerUntil) return Math.max(MIN_REST_MS / 2, EAGER_REST_FACTOR * worked);
    return Math.min(Math.max(MIN_REST_MS, REST_FACTOR * watches.size * worked), MAX_REST_MS);
  }
}

export function refreshAfterWrite() {
  eagerUntil = performance.now() + EAGER_MS;
  refreshAll();
}

export function refreshAll() {
  for (const watch of watches) watch.refresh();
}

/** Call this when the page is left. */
export function stopAll() {
  watches.clear();
}

/** @param {Watch<unknown>} watch */
function doubt({ db, answer, error, isLate }) {
  if (error) return failure(error, db);
  if (isLate) return note(`${db.name} is slow to answer${answer ? ", so this may be out of date" : ""}.`);
  return !answer && empty(`Asking ${db.name}…`);
}

/** @param {Element} control */
function identityOf(control) {
  return `${control.getAttribute("href")} ${control.ariaLabel ?? control.textContent}`;
}

/**
 * Replaces what the box shows, unless somebody is using it.  The focus stays with its control, and not its place.
 * @param {HTMLElement} box
 * @param {HTMLElement} fresh
 */
function redraw(box, fresh) {
  const selection = getSelection();
  const isInUse =
    document.querySelector("dialog[open]") || (selection?.type === "Range" && box.contains(selection.anchorNode));
  if (fresh.isEqualNode(box.firstChild)) return true;
  if (isInUse) return false;
  const focused = box.contains(document.activeElement) && identityOf(document.activeElement ?? box);
  fill(box, fresh);
  const controls = /** @type {HTMLElement[]} */ ([...box.querySelectorAll("a, button")]);
  controls.find((control) => identityOf(control) === focused)?.focus({ preventScroll: true });
  return true;
}

/**
 * A part that is drawn from the answers that several databases have given so far.
 * @template T
 * @param {Database[]} asked
 * @param {(reader: Reader) => Promise<T>} ask
 * @param {(answers: Answer<T>[]) => Content} draw
 * @param {boolean} repeats
 */
export function liveForAll(asked, ask, draw, repeats = true) {
  const [doubts, box, asOf] = [h("div.stack"), h("div"), h("span")];
  const all = asked.map((db) => new Watch(db, ask, show, repeats));
  let retry = 0;

  function show() {
    const answers = all.flatMap(({ answer }) => answer ?? []);
    const oldest = new Date(Math.min(...answers.map(({ at }) => at.getTime())));
    fill(doubts, all.map(doubt));
    clearTimeout(retry);
    if (redraw(box, h("div.stack", answers.length > 0 && draw(answers)))) {
      fill(asOf, answers.length > 0 && `As of ${clock(oldest)}`);
    } else {
      retry = setTimeout(show, 250);
    }
  }
  show();
  const refresh = repeats && button("Refresh", refreshAll, { className: "quiet" });
  return h("div.live", doubts, box, h("p.as-of", asOf, refresh));
}

/**
 * The same for one database.
 * @template T
 * @param {Database} db
 * @param {(reader: Reader) => Promise<T>} ask
 * @param {(answer: Answer<T>) => Content} draw
 * @param {boolean} repeats
 */
export function live(db, ask, draw, repeats = true) {
  return liveForAll([db], ask, (answers) => answers.map(draw), repeats);
}
