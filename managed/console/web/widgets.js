// The parts that all pages share.

import { element, h } from "./dom.js";
import { keyed, rememberFocus } from "./focus.js";
import { clock, dateOf, exact } from "./text.js";

/**
 * @import { Call, Database, Failure } from "./api.js"
 * @import { Content } from "./dom.js"
 * @typedef {"good" | "warn" | "bad" | "plain"} Tone
 */

const GOOD_STATES = ["consuming", "relaying", "idle", "handled", "sent", "complete"];
const BAD_STATES = [
  "stopped",
  "disconnected",
  "fenced",
  "needs restart",
  "dead_lettered",
  "parked",
  "retired",
  "unresolved",
];
const NEUTRAL_STATES = ["corrected", "restored", "retried", "discarded"];
// One in quotes is a user's value, or a part of a statement.
const TIMESTAMP = /(?<!["'])(\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d(?:\.\d+)?[+-]\d\d(?::\d\d)?)(?!:?\d|["'])/;

/**
 * @param {string} page
 * @param {Record<string, string>} parameters
 * @param {Database} [db]
 */
export function address(page, parameters = {}, db = undefined) {
  const query = new URLSearchParams({ ...(db && { db: String(db.number) }), ...parameters });
  return query.size > 0 ? `#${page}?${query}` : `#${page}`;
}

/**
 * @param {string} href
 * @param {Content[]} content
 */
export function link(href, ...content) {
  return element("a", { href }, content);
}

/**
 * @param {string} href
 * @param {string} label
 */
export function linkButton(href, label) {
  return element("a", { href, className: "button" }, label);
}

/**
 * An id or a key, which leads to where its messages have been.
 * @param {string | null} id
 */
export function findLink(id) {
  return id === null ? "–" : link(address("find", { id }), exact(id));
}

/**
 * The address of a row has the id of its message too, by which that is found when the row has gone.
 * @param {string} page  "message" or "outbox".
 * @param {Database} db
 * @param {{ id: string, message_id: string | null }} row
 */
export function messageAddress(page, db, { id, message_id }) {
  return address(page, { id, ...(message_id !== null && { of: message_id }) }, db);
}

/**
 * @param {string} page
 * @param {Database} db
 * @param {{ id: string, message_id: string | null }} row
 */
export function messageLink(page, db, row) {
  return link(messageAddress(page, db, row), row.message_id === null ? "without an id" : exact(row.message_id));
}

/**
 * The second click of a double click does nothing, because another button may be under the pointer by then.
 * @param {string} label
 * @param {() => unknown} action
 * @param {{ className?: string, about?: string }} options  `about` tells equal buttons apart.
 */
export function button(label, action, { className = "", about = "" } = {}) {
  const onclick = (/** @type {MouseEvent} */ event) => {
    if (event.detail <= 1) action();
  };
  return element(
    "button",
    { type: "button", onclick, className, ariaLabel: about ? `${label}: ${about}` : null },
    label,
  );
}

/**
 * @param {string} text  It carries the meaning, and the colour only repeats that.
 * @param {Tone} tone
 */
export function badge(text, tone) {
  return h(`span.badge.${tone}`, text);
}

/**
 * @param {string} state
 * @returns {Tone}
 */
export function toneOf(state) {
  if (GOOD_STATES.includes(state)) return "good";
  if (BAD_STATES.includes(state)) return "bad";
  return NEUTRAL_STATES.includes(state) ? "plain" : "warn";
}

/** @param {string} state */
export function stateBadge(state) {
  return badge(state.replaceAll("_", " "), toneOf(state));
}

/** @param {string | null} timestamp  As PostgreSQL prints it. */
export function time(timestamp) {
  if (timestamp === null) return "–";
  const date = dateOf(timestamp);
  return element("time", { title: timestamp }, Number.isNaN(date.getTime()) ? timestamp : clock(date));
}

/**
 * A text that acemq has written, with its times in the browser's zone like all others.
 * @param {string | null} text
 */
export function withLocalTimes(text) {
  return text?.split(TIMESTAMP).map((piece, place) => (place % 2 === 1 ? time(piece) : piece));
}

/** @param {Content[]} content */
export function note(...content) {
  return h("div.note", content);
}

/** @param {Content[]} content */
export function empty(...content) {
  return h("p.empty", content);
}

/**
 * @param {Failure} error
 * @param {Database} [db]
 */
export function failure({ message, detail, hint }, db = undefined) {
  const lines = [detail, hint].map((line) => line && h("p", line));
  return h("div.failure", h("strong", db && `${db.name}: `, message), lines);
}

/**
 * @param {Content} above
 * @param {Content} title
 * @param {Content[]} beside
 */
export function pageTitle(above, title, ...beside) {
  return h("div.title", h("div", h("p.muted", above), h("h1", title)), h("div.actions", beside));
}

/**
 * On a narrow screen each row becomes a block, whose cells have the headings as labels.
 * @template Row
 * @param {Row[]} rows
 * @param {(row: Row) => string} keyOf  Tells a row from the others, so that the focus stays in it.
 * @param {{ heading: string, cell: (row: Row) => Content, kind?: "wide" | "number" | "actions" }[]} columns
 */
export function table(rows, keyOf, columns) {
  const headings = columns.map(({ heading, kind = "" }) => element("th", { className: kind }, heading));
  const lines = rows.map((row) => {
    const cells = columns.map(({ heading, cell, kind = "" }) => {
      const node = element("td", { className: kind }, h("div.cell", cell(row)));
      node.dataset.label = heading;
      return node;
    });
    return keyed(`${columns[0]?.heading} ${keyOf(row)}`, h("tr", cells));
  });
  return h("table", h("thead", h("tr", headings)), h("tbody", lines));
}

/** @param {Record<string, Content>} entries */
export function facts(entries) {
  const pairs = Object.entries(entries).map(([name, value]) => [h("dt", name), h("dd", value ?? "–")]);
  return h("dl.facts", pairs);
}

/** @param {string} sql */
export function sqlBlock(sql) {
  return element("pre", { className: "sql", tabIndex: 0 }, sql);
}

/**
 * Opens a modal dialog, which Escape closes.
 * @param {string} title
 * @param {Content[]} content
 */
export function openDialog(title, ...content) {
  const dialog = element("dialog", { ariaLabel: title }, h("div.stack", h("h2", title), content));
  const restoreFocus = rememberFocus();
  dialog.addEventListener("close", () => {
    dialog.remove();
    restoreFocus();
  });
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

/** @param {Call[]} calls */
function showSql(calls) {
  const statements = [...new Set(calls.map((call) => call.sql))];
  const close = button("Close", () => dialog.close());
  const dialog = openDialog("The same in psql", statements.map(sqlBlock), h("footer", close));
}

/**
 * @param {Content} title
 * @param {Call[]} calls  The statements behind it.
 * @param {Content[]} content
 */
export function card(title, calls, ...content) {
  const heading = h("h2", title);
  const about = heading.firstChild?.textContent ?? "";
  const sql = calls.length > 0 && button("SQL", () => showSql(calls), { className: "quiet", about });
  return h("section.card", h("div.head", heading, sql), content);
}
