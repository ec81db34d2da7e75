// A message's payload, and the verdict on its correction while somebody types.
//
// The editor has the body's own text, and the correction is sent as text.  Only PostgreSQL reads its values, so no
// number is rounded and no field is moved.

import { Failure, Reader } from "./api.js";
import { element, fill, h } from "./dom.js";
import { editable, spelledLike, syntaxError, withPlainLayout } from "./json.js";
import { number } from "./text.js";
import { badge, note } from "./widgets.js";

/**
 * @import { Database } from "./api.js"
 * @import { Content } from "./dom.js"
 * @typedef {{ correction: string | null, verdict: Content, changes?: Rows["changes"][], isLost?: boolean }} Judgement
 */

const TYPING_PAUSE_MS = 250;
const CHECK_AGAIN_MS = 2000;
const MIN_EDITOR_ROWS = 4;
const MAX_EDITOR_ROWS = 24;
const CHARACTERS_PER_ROW = 80;
// The SQLSTATEs that say nothing about the correction, such as those of a lost connection or a lock.
const PASSING_FAILURE = /^(08|40|53|55|57)/;

/**
 * What has been typed and not sent, with the text for which it was typed.  It lasts as long as the tab's page.
 * @type {Map<string, { original: string, draft: string }>}
 */
const drafts = new Map();

addEventListener("beforeunload", (event) => {
  if (drafts.size > 0) event.preventDefault();
});

/**
 * @param {Database} db
 * @param {string} id
 */
function draftKey(db, id) {
  return `${db.number} ${id}`;
}

/**
 * @param {Database} db
 * @param {string} id
 */
export function forgetDraft(db, id) {
  drafts.delete(draftKey(db, id));
}

/**
 * Null if the bytes are no UTF-8.
 * @param {string} hex
 * @param {boolean} isWhole
 */
function decode(hex, isWhole) {
  const bytes = Uint8Array.from(hex.match(/../g) ?? [], (pair) => parseInt(pair, 16));
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes, { stream: !isWhole });
  } catch {
    return null;
  }
}

/**
 * The text of a body.  One that is cut short must never be edited, because the rest would be lost.
 * @param {Rows["body"]} body
 * @returns {{ text: string, isWhole: boolean, remark?: string }}
 */
export function textOf({ payload, start, size }) {
  const isWhole = start.length === 2 * Number(size);
  const text = decode(start, isWhole);
  const json = isWhole && text !== null ? withPlainLayout(text) : "";
  // A few bytes of Avro can look like a number.
  const isOwnText = syntaxError(json) === null && (payload === null || json.trimStart()[0] === payload[0]);
  if (text !== null && isOwnText) return { text, isWhole };
  if (payload !== null) {
    const remark = "The body is compressed or encoded. This is its payload as JSON, with the fields sorted.";
    return { text: payload, isWhole: true, remark };
  }
  const cut = `This is only the start of its ${number(size)} bytes, so correct it in psql.`;
  if (text !== null) return { text, isWhole, remark: isWhole ? "This body is no valid JSON." : cut };
  const remark = isWhole ? `These are its ${number(size)} bytes, in hex.` : cut;
  return { text: start.replace(/.{64}/g, "$&\n"), isWhole: false, remark };
}

/** @param {Rows["body"]} body */
export function bodyView(body) {
  const { text, remark } = textOf(body);
  return [remark && note(remark), element("pre", { tabIndex: 0 }, editable(text))];
}

/** @param {Rows["changes"][]} changes */
function changeList(changes) {
  const total = changes[0]?.total ?? "0";
  return [
    changes.map(({ path, old_value, new_value }) =>
      h(
        "p.change",
        h("code", path || "payload"),
        old_value === null ? "is added as" : h("del", old_value),
        old_value !== null && (new_value === null ? "is removed" : "becomes"),
        new_value !== null && h("ins", new_value),
      ),
    ),
    Number(total) > changes.length && h("p.change", `There are ${number(total)} changes in all.`),
  ];
}

/** @param {string} text */
function rowsFor(text) {
  const rows = text.split("\n").reduce((sum, line) => sum + 1 + Math.floor(line.length / CHARACTERS_PER_ROW), 1);
  return Math.min(Math.max(rows, MIN_EDITOR_ROWS), MAX_EDITOR_ROWS);
}

export class Editor {
  /**
   * The text to send as a correction.  It is empty if nothing has changed, and null if it must not be sent.
   * @type {string | null}
   */
  correction = "";
  /** @type {Rows["changes"][]} */
  #changes = [];

  #db;
  #id;
  #payload;
  #body;
  #original;
  #remarks;
  #onChange;
  #field;
  #review = element("div", { className: "review", ariaLive: "polite" });
  #timer = 0;

  /**
   * @param {Database} db
   * @param {string} id
   * @param {Rows["body"]} body  It must be whole.
   * @param {() => void} onChange  Called when `correction` has changed.
   */
  constructor(db, id, body, onChange) {
    const { text, remark } = textOf(body);
    this.#db = db;
    this.#id = id;
    this.#payload = body.payload ?? "";
    this.#body = text;
    this.#original = editable(text);
    this.#onChange = onChange;

    const kept = drafts.get(draftKey(db, id));
    const fits = kept?.original === this.#original;
    this.#remarks = [
      remark && note(remark),
      kept && !fits && note("The body has changed since you typed this draft:", h("pre", kept.draft)),
    ];
    this.#field = element("textarea", {
      value: fits ? kept.draft : this.#original,
      rows: rowsFor(this.#original),
      ariaLabel: "Payload",
      spellcheck: false,
      autocapitalize: "off",
      oninput: () => this.#onInput(),
    });
    queueMicrotask(() => this.#onInput());
  }

  /** @returns {Content} */
  get view() {
    return [this.#remarks, this.#field, this.#review];
  }

  get changes() {
    return changeList(this.#changes);
  }

  /** @param {Judgement} judgement */
  #settle({ correction, verdict, changes = [] }) {
    this.correction = correction;
    this.#changes = changes;
    fill(this.#review, verdict && [changeList(changes), h("p.verdict", verdict)]);
    this.#onChange();
  }

  #onInput() {
    const draft = this.#field.value;
    clearTimeout(this.#timer);
    if (draft === this.#original) {
      const fault = syntaxError(draft);
      forgetDraft(this.#db, this.#id);
      this.#settle({ correction: "", verdict: fault && [badge("not JSON", "bad"), fault] });
      return;
    }
    drafts.set(draftKey(this.#db, this.#id), { original: this.#original, draft });
    this.correction = null;
    this.#onChange();
    this.#timer = setTimeout(() => this.#check(draft), TYPING_PAUSE_MS);
  }

  /** @param {string} draft */
  async #check(draft) {
    if (!this.#field.isConnected) return;
    const judgement = await this.#judge(withPlainLayout(draft));
    if (draft !== this.#field.value) return;
    this.#settle(judgement);
    clearTimeout(this.#timer);
    if (judgement.isLost) this.#timer = setTimeout(() => this.#check(draft), CHECK_AGAIN_MS);
  }

  /**
   * @param {string} text
   * @returns {Promise<Judgement>}
   */
  async #judge(text) {
    const fault = syntaxError(text);
    if (fault !== null) return { correction: null, verdict: [badge("not JSON", "bad"), fault] };
    const reader = new Reader(this.#db);
    const correction = spelledLike(text, this.#body);
    try {
      const changes = await reader.rows("changes", this.#payload, correction.replace(/^\ufeff/, ""));
      const { breach } = await reader.row("check", this.#id, correction);
      if (breach !== null) return { correction: null, changes, verdict: [badge("refused", "bad"), breach] };
      const remark =
        changes.length === 0
          ? "It has the same values as before. Only their order or the layout differs."
          : "It breaks no schema of its consumer. Only a retry shows whether the handler accepts it.";
      return { correction, changes, verdict: [badge("passes", "good"), h("span.muted", remark)] };
    } catch (error) {
      const { code, message, detail, hint } = Failure.of(error);
      const isLost = PASSING_FAILURE.test(code);
      const reason = h(
        "span",
        h("p", message),
        h("p.muted", isLost ? "The check is tried again." : [detail, " ", hint]),
      );
      return { correction: null, isLost, verdict: [badge(isLost ? "not checked" : "refused", "bad"), reason] };
    }
  }
}
