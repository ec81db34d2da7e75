// JSON as text: how the editor shows it, and where its syntax is wrong.  No value is ever read.

import { escapeAll, visible } from "./text.js";

const BYTE_ORDER_MARK = "\ufeff";
// A string, which may be broken, or what a text field cannot show.
const STRING_OR_LAYOUT = /"[^"\\\n]*(?:\\.[^"\\\n]*)*"|\r\n?|\ufeff/g;
const ESCAPE = /\\(?:u[0-9a-f]{4}|.)/g;

/**
 * Outside strings, every line ends with a line feed, and there is no byte order mark.
 * @param {string} text
 */
export function withPlainLayout(text) {
  return text.replace(STRING_OR_LAYOUT, (found) => {
    if (found.startsWith('"')) return found;
    return found === BYTE_ORDER_MARK ? "" : "\n";
  });
}

/**
 * The text of a body for a text field.
 * @param {string} body
 */
export function editable(body) {
  return visible(withPlainLayout(body));
}

/**
 * Undoes editable() for a correction, so that it differs from the body only where somebody has changed it.
 * @param {string} text
 * @param {string} body
 */
export function spelledLike(text, body) {
  // JSON needs the escape of a control character.
  const characters = [...new Set(body)].filter((character) => character >= " " && visible(character) !== character);
  const unescaped = characters.filter((character) => !body.includes(visible(character)));
  const units = new Map(unescaped.flatMap((character) => character.split("")).map((unit) => [escapeAll(unit), unit]));
  const restored = text.replace(ESCAPE, (escape) => units.get(escape) ?? escape);
  const lineEnd = /\r\n?|\n/.exec(body)?.[0] ?? "\n";
  const start = body.startsWith(BYTE_ORDER_MARK) ? BYTE_ORDER_MARK : "";
  return start + (restored.isWellFormed() ? restored : text).replaceAll("\n", lineEnd);
}

const SPACE = /[ \t\r\n]*/y;
const STRING_SO_FAR = /"(?:[ !#-[\]-\uffff]|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4})*/y;
const SCALAR = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null/y;

/** Reads JSON up to its first fault.  It keeps a stack of its own, because a body can be nested deeply. */
class Scanner {
  at = 0;
  /** @type {string[]} */
  #closers = [];

  /** @param {string} text */
  constructor(text) {
    this.text = text;
  }

  /** @param {RegExp} pattern */
  #skip(pattern) {
    pattern.lastIndex = this.at;
    const matches = pattern.test(this.text);
    if (matches) this.at = pattern.lastIndex;
    return matches;
  }

  /** @param {string} character */
  #take(character) {
    this.#skip(SPACE);
    const isThere = this.text[this.at] === character;
    if (isThere) this.at++;
    return isThere;
  }

  /** @param {string} expected */
  #string(expected) {
    this.#skip(SPACE);
    if (!this.#skip(STRING_SO_FAR)) throw new SyntaxError(`Expected ${expected}`);
    if (this.text[this.at] === "\\") throw new SyntaxError("Invalid escape");
    if (this.text[this.at] !== '"') throw new SyntaxError("Expected a closing quote, or an escape such as \\n or \\t,");
    this.at++;
  }

  /** A member of an object begins with its name. */
  #nameIfNeeded() {
    if (this.#closers.at(-1) !== "}") return;
    this.#string("a name in double quotes");
    if (!this.#take(":")) throw new SyntaxError('Expected ":"');
  }

  /** Enters objects and arrays, until a value is complete. */
  #value() {
    for (;;) {
      const closer = (this.#take("{") && "}") || (this.#take("[") && "]");
      if (!closer) break;
      if (this.#take(closer)) return;
      this.#closers.push(closer);
      this.#nameIfNeeded();
    }
    if (!this.#skip(SCALAR)) this.#string("a value");
  }

  document() {
    this.#value();
    for (let closer; (closer = this.#closers.at(-1));) {
      if (this.#take(closer)) {
        this.#closers.pop();
      } else if (this.#take(",")) {
        this.#nameIfNeeded();
        this.#value();
      } else {
        throw new SyntaxError(`Expected "," or "${closer}"`);
      }
    }
    this.#skip(SPACE);
    if (this.at < this.text.length) throw new SyntaxError("Expected the end");
  }
}

/**
 * The first fault of a text with its line and column, or null if it is JSON.
 * @param {string} text
 */
export function syntaxError(text) {
  const scanner = new Scanner(text);
  try {
    scanner.document();
    return null;
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    const lines = text.slice(0, scanner.at).split("\n");
    return `${error.message} at line ${lines.length}, column ${[...(lines.at(-1) ?? "")].length + 1}.`;
  }
}
