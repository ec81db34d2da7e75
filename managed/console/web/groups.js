// What the dead letters of a group have in common.
//
// They have one kind of error, but its text can differ, and may be all that tells a test from a real order.

import { h } from "./dom.js";
import { plural } from "./text.js";

// The limit of the statement groups.
const SAMPLE = 100;
const MAX_OTHER_TEXTS = 2;

/**
 * The commonest text of the group's errors, and a line on the others.
 * @param {Rows["groups"]} group
 */
export function errorsOf({ texts, letters }) {
  /** @type {{ error: string | null, count: number }[]} */
  const [commonest, ...others] = JSON.parse(texts ?? "[]");
  const isSample = Number(letters) > SAMPLE;
  const lines = others.slice(0, MAX_OTHER_TEXTS).map(({ error, count }) => h("p.clamp", `${count} × `, error));
  const unlisted = others.length - lines.length;
  const share = `${commonest?.count} of ${isSample ? `the first ${SAMPLE}` : "them"}`;
  const sentence = `${share} ${commonest?.count === 1 ? "has" : "have"} this text.${lines.length > 0 ? " Others have:" : ""}`;
  return {
    commonest: commonest?.error ?? "no error",
    variety:
      (isSample || others.length > 0) &&
      h("div.muted", h("p", sentence), lines, unlisted > 0 && h("p", `and ${plural(unlisted, "other text")}`)),
  };
}
