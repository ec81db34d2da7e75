// A message's payload, and the verdict on its correction while somebody types.
//
// The payload stays text.  Only PostgreSQL parses, compares and checks it, so no number is rounded.

import { Failure, Reader } from "./api.js";
import { element, fill, h } from "./dom.js";
import { number, visible } from "./text.js";
import { badge, note } from "./widgets.js";

/**
 * @import { Database } from "./api.js"
 * @import { Content } from "./dom.js"
 */

const TYPING_PAUSE_MS = 250;
const MAX_EDITOR_ROWS = 24;

/**
 * The text to show for a body.  One that is cut short must never be edited, because the rest would be lost.
 * @param {Rows["body"]} body
 * @returns {{ text: string, isWhole: boolean, remark?: string }}
 */
export function textOf({ payload, start, size }) {
  if (payload !== null) return { text: visible(payload), isWhole: true };
  const bytes = Uint8Array.from(start.match(/../g) ?? [], (pair) => parseInt(pair, 16));
  const isWhole = bytes.length === Number(size);
  const cut = `This is only the start of its ${number(size)} bytes, so correct it in psql.`;
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes, { stream: !isWhole });
    return { text: visible(text), isWhole, remark: isWhole ? "This body is shown as text, and not as JSON." : cut };
  } catch {
    const remark = isWhole ? `These are its ${number(size)} bytes, in hex.` : cut;
    return { text: start.replace(/.{64}/g, "$&\n"), isWhole: false, remark };
  }
}

/** @param {Rows["body"]} body */
export function bodyView(body) {
  const { text, remark } = textOf(body);
  return [remark && note(remark), element("pre", { tabIndex: 0 }, text)];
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
  #original;
  #remark;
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
    this.#original = text;
    this.#onChange = onChange;
    this.#field = element("textarea", {
      value: text,
      rows: Math.min(text.split("\n").length + 1, MAX_EDITOR_ROWS),
      ariaLabel: "Payload",
      spellcheck: false,
      autocapitalize: "off",
      oninput: () => this.#onInput(),
    });
    this.#remark = remark;
  }

  /** @returns {Content} */
  get view() {
    return [this.#remark && note(this.#remark), this.#field, this.#review];
  }

  get changes() {
    return changeList(this.#changes);
  }

  /**
   * @param {string | null} correction
   * @param {Content} review
   */
  #settle(correction, review) {
    this.correction = correction;
    fill(this.#review, review);
    this.#onChange();
  }

  #onInput() {
    clearTimeout(this.#timer);
    if (this.#field.value === this.#original) {
      this.#settle("", null);
      return;
    }
    this.correction = null;
    this.#onChange();
    this.#timer = setTimeout(() => this.#check(this.#field.value), TYPING_PAUSE_MS);
  }

  /** @param {string} text */
  async #check(text) {
    const { correction, changes, verdict } = await this.#judge(text);
    if (text !== this.#field.value) return;
    this.#changes = changes;
    this.#settle(correction, [changeList(changes), h("p.verdict", verdict)]);
  }

  /** @param {string} text */
  async #judge(text) {
    const reader = new Reader(this.#db);
    try {
      const changes = await reader.rows("changes", this.#payload, text);
      if (changes.length === 0) return { correction: "", changes, verdict: "This is the same JSON as before." };
      const { breach } = await reader.row("check", this.#id, text);
      if (breach !== null) return { correction: null, changes, verdict: [badge("refused", "bad"), breach] };
      const remark = "It breaks no schema of its consumer. Only a retry shows whether the handler takes it.";
      return { correction: text, changes, verdict: [badge("passes", "good"), h("span.muted", remark)] };
    } catch (error) {
      const { code, message, detail } = Failure.of(error);
      const label = code.startsWith("22") ? "not JSON" : "not checked";
      return { correction: null, changes: [], verdict: [badge(label, "bad"), detail || message] };
    }
  }
}
