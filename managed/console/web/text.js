// Users' text and numbers, as a person should see them.

// Characters that have no shape, or look like a space.  One of them can be the very fault in a message.
const INVISIBLE = /(?![ \t\n])[\p{Cc}\p{Cf}\p{Z}\p{Default_Ignorable_Code_Point}]/gu;

/** @param {string} text */
function escapeAll(text) {
  return text
    .split("")
    .map((unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`)
    .join("");
}

/**
 * Shows invisible characters as escapes.  Inside a string of JSON, these mean the same as the characters.
 * @param {string} text
 */
export function visible(text) {
  return text.replace(INVISIBLE, escapeAll);
}

/**
 * For an id or a key, in which a line break or a space at the end matters too.
 * @param {string} text
 */
export function exact(text) {
  return text === "" ? '""' : visible(text).replace(/[\t\n]|^ | $/g, escapeAll);
}

/**
 * A literal for a person to read or paste.  The console itself always passes parameters.
 * @param {string} value
 */
export function sqlLiteral(value) {
  const quoted = `'${value.replaceAll("'", "''")}'`;
  const escaped = visible(quoted.replaceAll("\\", "\\\\"));
  return escaped === quoted ? quoted : `E${escaped}`;
}

/** @param {string | number | null} count */
export function number(count) {
  return count === null ? "–" : BigInt(count).toLocaleString("en");
}

/**
 * @param {string | number} count
 * @param {string} noun
 */
export function plural(count, noun) {
  return `${number(count)} ${noun}${String(count) === "1" ? "" : "s"}`;
}

/**
 * A time in the browser's zone, with its date unless that is today.
 * @param {Date} date
 */
export function clock(date) {
  const isToday = date.toDateString() === new Date().toDateString();
  return isToday ? date.toLocaleTimeString("sv") : date.toLocaleString("sv");
}
