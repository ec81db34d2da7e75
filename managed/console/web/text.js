// Users' text and numbers, as a person should see them.

// Characters that have no shape, or look like a space.  One of them can be the very fault in a message.
const INVISIBLE = /(?![ \t\n])[\p{Cc}\p{Cf}\p{Z}\p{Default_Ignorable_Code_Point}]/gu;

/** @param {string} text */
export function escapeAll(text) {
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
 * For an id or a key, in which a line break, a space at the end or a second space matters too.
 * @param {string} text
 */
export function exact(text) {
  return text === "" ? '""' : visible(text).replace(/[\t\n]|^ | $| (?= )/g, escapeAll);
}

/**
 * Undoes the escapes of these pages and of JSON, for text that was copied from either.
 * @param {string} text
 */
export function unescaped(text) {
  return text.replace(/\\(?:u[0-9a-fA-F]{4}|["\\/bfnrt])/g, (escape) => JSON.parse(`"${escape}"`));
}

/**
 * The ways in which a body can spell a text that somebody has typed or copied.
 * @param {string} text
 */
export function spellings(text) {
  const plain = [text, unescaped(text)];
  const inJson = plain.map((each) => JSON.stringify(each).slice(1, -1));
  const inAscii = inJson.map((each) => each.replace(/\P{ASCII}/gu, escapeAll));
  return [...new Set([...plain, ...inJson, ...inAscii])];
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

/** @param {string} timestamp  As PostgreSQL prints it, with its offset. */
export function dateOf(timestamp) {
  return new Date(timestamp.replace(" ", "T").replace(/[+-]\d\d$/, "$&:00"));
}

/**
 * A time in the browser's zone, with its date unless that is today.
 * @param {Date} date
 */
export function clock(date) {
  const isToday = date.toDateString() === new Date().toDateString();
  return isToday ? date.toLocaleTimeString("sv") : date.toLocaleString("sv");
}
