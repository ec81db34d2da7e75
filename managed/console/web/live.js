// Parts of a page that ask databases, and redraw themselves.
//
// Each database is asked by itself, so a frozen one delays no other.  Silence must not look like health, so a part
// that is not current turns grey and says why, and a database in trouble is named at the top of the screen.

import { Failure, Reader } from "./api.js";
import { element, fill, h, part } from "./dom.js";
import { rememberFocus } from "./focus.js";
import { clock } from "./text.js";
import { badge, button, empty, failure } from "./widgets.js";

/**
 * @import { Call, Database } from "./api.js"
 * @import { Content } from "./dom.js"
 * @import { Tone } from "./widgets.js"
 * @typedef {{ text: string, tone: Tone }} Trouble
 */

/**
 * @template T
 * @typedef {{ db: Database, value: T, calls: Call[], at: Date }} Answer
 */

/**
 * @template T
 * @typedef {object} Options
 * @property {boolean} [once]  It asks only until it has an answer.
 * @property {(value: T) => Trouble | undefined} [troubleOf]  What an answer has to say at the top of the screen.
 */

const TICK_MS = 500;
const LATE_MS = 3000;
const CURRENT_MS = 15_000;
// For so long, somebody who has selected text can copy it before it is replaced.
const SELECTION_MS = 10_000;

const MIN_REST_MS = 2000;
const MAX_REST_MS = 600_000;
const REST_AFTER_FAILURE_MS = 4000;
// Resting this many times as long as the server has worked keeps a page below 5 % of a core.
const REST_FACTOR = 25;
const REMEMBERED_COSTS = 3;
// For a while after a write, somebody is waiting to see its effect.
const EAGER_MS = 30_000;
const EAGER_REST_FACTOR = 5;

/** @type {Set<Part<any>>} */
const parts = new Set();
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

  #ask;
  #onChange;
  #once;
  #timer = 0;
  /** @type {number | undefined} */
  #askingSince;
  #mustAskAgain = false;
  #isStopped = false;
  /**
   * The milliseconds that the server has spent on each of the last answers.
   * @type {number[]}
   */
  #costs = [];

  /**
   * @param {Database} db
   * @param {(reader: Reader) => Promise<T>} ask
   * @param {() => void} onChange
   * @param {boolean} once
   */
  constructor(db, ask, onChange, once) {
    this.db = db;
    this.#ask = ask;
    this.#onChange = onChange;
    this.#once = once;
    this.#look();
  }

  get isLate() {
    return this.#askingSince !== undefined && performance.now() - this.#askingSince > LATE_MS;
  }

  /** Asks now, because something has changed. */
  refresh() {
    this.#mustAskAgain = true;
    if (this.#askingSince === undefined) this.#lookUnlessIdle();
  }

  stop() {
    this.#isStopped = true;
  }

  /** A hidden tab asks nothing, until it is shown and refreshes. */
  #lookUnlessIdle() {
    clearTimeout(this.#timer);
    if (!this.#isStopped && !document.hidden && !(this.#once && this.answer)) this.#look();
  }

  async #look() {
    const reader = new Reader(this.db);
    const at = new Date();
    this.#askingSince = performance.now();
    this.#mustAskAgain = false;
    try {
      this.answer = { db: this.db, value: await this.#ask(reader), calls: reader.calls, at };
      this.error = undefined;
    } catch (error) {
      if (!this.error) this.#costs = [];
      this.answer = undefined;
      this.error = Failure.of(error);
    }
    this.#askingSince = undefined;
    this.#costs = [...this.#costs, reader.cost].slice(-REMEMBERED_COSTS);
    this.#timer = setTimeout(() => this.#lookUnlessIdle(), this.#mustAskAgain ? 0 : this.#rest());
    if (!this.#isStopped) this.#onChange();
  }

  /**
   * A slow answer may only have waited, so the work is that of the quickest one, and one alone says nothing.
   * All databases may be on one server, so the parts of a page share its budget.
   */
  #rest() {
    const work = this.#costs.length > 1 ? Math.min(...this.#costs) : 0;
    const shares = [...parts].reduce((sum, { shares }) => sum + shares, 0);
    const least = this.error ? REST_AFTER_FAILURE_MS : MIN_REST_MS;
    if (performance.now() < eagerUntil) return Math.max(least / 2, EAGER_REST_FACTOR * work);
    return Math.min(Math.max(least, REST_FACTOR * shares * work), MAX_REST_MS);
  }
}

/**
 * What is drawn from the answers that several databases have given so far.
 * @template T
 */
class Part {
  #asOf = h("span");
  #gaps = h("div.stack");
  #box = h("div");
  #draw;
  #options;
  #watches;
  /**
   * The time of the oldest answer that is shown.
   * @type {Date | undefined}
   */
  #shownAt;
  /**
   * A newer drawing, which waits while text is selected.
   * @type {{ content: HTMLElement, at: Date | undefined, waitsUntil: number } | undefined}
   */
  #next;

  /**
   * @param {Database[]} asked
   * @param {(reader: Reader) => Promise<T>} ask
   * @param {(answers: Answer<T>[]) => Content} draw
   * @param {Options<T>} options
   */
  constructor(asked, ask, draw, options) {
    const refresh = !options.once && h("p.as-of", this.#asOf, button("Refresh", refreshNow, { className: "quiet" }));
    this.node = element("div", { className: "live", tabIndex: -1 }, refresh, this.#gaps, this.#box);
    this.shares = options.once ? 0 : asked.length;
    this.#draw = draw;
    this.#options = options;
    this.#watches = asked.map((db) => new Watch(db, ask, () => this.#drawAnswers(), options.once ?? false));
    this.show();
  }

  refresh() {
    for (const watch of this.#watches) watch.refresh();
  }

  stop() {
    for (const watch of this.#watches) watch.stop();
  }

  /** @returns {(Trouble & { db: Database })[]} */
  get troubles() {
    return this.#watches.flatMap(({ db, answer, error, isLate }) => {
      if (error) return { db, text: "could not be read", tone: "bad" };
      if (isLate) return { db, text: "slow to answer", tone: "warn" };
      const trouble = answer && this.#options.troubleOf?.(answer.value);
      return trouble ? { db, ...trouble } : [];
    });
  }

  #drawAnswers() {
    const answers = this.#watches.flatMap(({ answer }) => answer ?? []);
    this.#next = {
      content: h("div.stack", answers.length > 0 && this.#draw(answers)),
      at: answers.length > 0 ? new Date(Math.min(...answers.map(({ at }) => at.getTime()))) : undefined,
      waitsUntil: this.#next?.waitsUntil ?? performance.now() + SELECTION_MS,
    };
    this.show();
    showTroubles();
  }

  /** Replaces what the box shows by the newer drawing, unless that has to wait. */
  #catchUp() {
    if (!this.#next) return;
    const { content, at, waitsUntil } = this.#next;
    const differs = !content.isEqualNode(this.#box.firstChild);
    if (differs && this.#hasSelection() && performance.now() < waitsUntil) return;
    replaceIfChanged(this.#box, content);
    this.#shownAt = at;
    this.#next = undefined;
  }

  #hasSelection() {
    const selection = getSelection();
    return selection?.type === "Range" && selection.containsNode(this.#box, true);
  }

  /** Why the box is not current, if it is not. */
  get #doubt() {
    const late = this.#watches.find(({ answer, isLate }) => answer && isLate);
    if (late) return `Not current, because ${late.db.name} is slow to answer`;
    if (this.#next) return "Not current, because text is selected";
    const isOld = !this.#options.once && this.#shownAt && Date.now() - this.#shownAt.getTime() > CURRENT_MS;
    return isOld ? "Not current" : undefined;
  }

  show() {
    this.#catchUp();
    const doubt = this.#doubt;
    const gaps = this.#watches.map(({ db, answer, error, isLate }) => {
      if (error) return failure(error, db);
      return !answer && empty(isLate ? `${db.name} is slow to answer.` : `Asking ${db.name}…`);
    });
    this.#box.classList.toggle("outdated", doubt !== undefined);
    replaceIfChanged(this.#gaps, h("div.stack", gaps));
    const time = this.#shownAt && `As of ${clock(this.#shownAt)}`;
    replaceIfChanged(this.#asOf, h("span", doubt && badge(doubt, "warn"), time));
  }
}

/**
 * @param {HTMLElement} box
 * @param {HTMLElement} content
 */
function replaceIfChanged(box, content) {
  if (content.isEqualNode(box.firstChild)) return;
  const restoreFocus = box.contains(document.activeElement) ? rememberFocus() : undefined;
  fill(box, content);
  restoreFocus?.();
}

/** @param {HTMLElement} node */
function reveal(node) {
  node.scrollIntoView();
  node.focus({ preventScroll: true });
}

/** A database is named once, with a button that leads to its part. */
function showTroubles() {
  const all = [...parts].flatMap(({ node, troubles }) => troubles.map((trouble) => ({ node, ...trouble })));
  const buttons = all
    .filter(({ db }, place) => all.findIndex((other) => other.db === db) === place)
    .map(({ node, db, text, tone }) => button(`${db.name}: ${text}`, () => reveal(node), { className: tone }));
  replaceIfChanged(part("trouble"), h("div", buttons));
}

setInterval(() => {
  for (const shown of parts) shown.show();
  showTroubles();
}, TICK_MS);

export function refreshAll() {
  for (const shown of parts) shown.refresh();
}

export function refreshAfterWrite() {
  eagerUntil = performance.now() + EAGER_MS;
  refreshAll();
}

function refreshNow() {
  getSelection()?.removeAllRanges();
  refreshAll();
}

/** Call this when the page is left. */
export function stopAll() {
  for (const shown of parts) shown.stop();
  parts.clear();
  fill(part("trouble"));
}

/**
 * A part of a page that is drawn from the answers of several databases.
 * @template T
 * @param {Database[]} asked
 * @param {(reader: Reader) => Promise<T>} ask
 * @param {(answers: Answer<T>[]) => Content} draw
 * @param {Options<T>} options
 */
export function liveForAll(asked, ask, draw, options = {}) {
  const added = new Part(asked, ask, draw, options);
  parts.add(added);
  return added.node;
}

/**
 * The same for one database.
 * @template T
 * @param {Database} db
 * @param {(reader: Reader) => Promise<T>} ask
 * @param {(answer: Answer<T>) => Content} draw
 * @param {Options<T>} options
 */
export function live(db, ask, draw, options = {}) {
  return liveForAll([db], ask, (answers) => answers.map(draw), options);
}
