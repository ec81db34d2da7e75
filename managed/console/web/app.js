// Takes the token from the link, and shows the page that the address names.

import { clearToastOfOtherPage } from "./actions.js";
import { Failure, connect, databases, settings } from "./api.js";
import { fill, h, part } from "./dom.js";
import { findPage } from "./find.js";
import { flowPage } from "./flow.js";
import { allLettersPage, groupPage, groupsPage } from "./letters.js";
import { refreshAll, stopAll } from "./live.js";
import { messagePage, outboxMessagePage } from "./message.js";
import { nowPage } from "./now.js";
import { waitingPage } from "./waiting.js";
import { address, badge, failure } from "./widgets.js";

/**
 * @import { Database } from "./api.js"
 * @import { Content } from "./dom.js"
 *
 * @typedef {object} Place  What an address says.
 * @property {Database[]} asked  The database that it names, or else all.
 * @property {Record<string, string | undefined>} parameters
 */

/** @type {Map<string, { title: string, section?: string, draw: (place: Place) => Content }>} */
const PAGES = new Map([
  ["now", { title: "Now", section: "#now", draw: nowPage }],
  ["letters", { title: "Dead letters", section: "#letters", draw: groupsPage }],
  ["all", { title: "All dead letters", section: "#letters", draw: allLettersPage }],
  ["retries", { title: "Waiting", section: "#letters", draw: waitingPage }],
  ["group", { title: "A group of dead letters", section: "#letters", draw: groupPage }],
  ["message", { title: "One message", section: "#letters", draw: messagePage }],
  ["outbox", { title: "One message", draw: outboxMessagePage }],
  ["find", { title: "Find", draw: findPage }],
  ["flow", { title: "Flow", section: "#flow", draw: flowPage }],
]);
const TOKEN_PREFIX = "#token=";
const query = /** @type {HTMLInputElement} */ (part("query"));

function showPage() {
  const [, name = "", search = ""] = /^#?([^?]*)\??(.*)/.exec(location.hash) ?? [];
  const page = PAGES.get(name || "now");
  const parameters = Object.fromEntries(new URLSearchParams(search));
  const asked = databases.filter(({ number }) => [undefined, String(number)].includes(parameters.db));
  stopAll();
  clearToastOfOtherPage();
  document.querySelector("dialog")?.close();
  document.title = `${page?.title ?? "No such page"} · acemq`;
  for (const link of document.querySelectorAll("header nav a")) {
    link.ariaCurrent = link.getAttribute("href") === page?.section ? "page" : null;
  }
  const missing = () => failure(new Failure({ message: "There is no such page." }));
  fill(part("page"), h("div.stack", page && asked.length > 0 ? page.draw({ asked, parameters }) : missing()));
  part("page").focus({ preventScroll: true });
  scrollTo(0, 0);
}

/** @param {SubmitEvent} event */
function search(event) {
  event.preventDefault();
  if (query.value.trim() !== "") location.hash = address("find", { id: query.value });
}

/** @param {KeyboardEvent} event */
function focusSearchOnSlash(event) {
  if (event.key !== "/" || document.activeElement?.matches("input, textarea")) return;
  event.preventDefault();
  query.select();
}

async function start() {
  // The token leaves the address at once.  It is stored so that a link can be opened in a new tab.
  if (location.hash.startsWith(TOKEN_PREFIX)) {
    localStorage.setItem("token", location.hash.slice(TOKEN_PREFIX.length));
    history.replaceState(null, "", "#now");
  }
  addEventListener("hashchange", () => {
    if (location.hash.startsWith(TOKEN_PREFIX) || databases.length === 0) location.reload();
    else showPage();
  });
  part("search").addEventListener("submit", search);
  addEventListener("keydown", focusSearchOnSlash);
  document.addEventListener("visibilitychange", refreshAll);

  await connect(localStorage.getItem("token") ?? "");
  fill(part("mode"), settings.isReadOnly && badge("read-only", "warn"));
  showPage();
}

start().catch((error) => fill(part("page"), failure(Failure.of(error))));
