// The page One message: a dead letter or a held message with its calls, or a message of the outbox.
//
// The payload of a dead letter is not redrawn, since somebody may be typing.  So every call passes the token of the
// message as the page has shown it, and does nothing if the message has changed since.

import { act, showAnewButton, writeButton } from "./actions.js";
import { Call, Failure, settings } from "./api.js";
import { element, fill, h } from "./dom.js";
import { Editor, bodyView, forgetDraft, textOf } from "./editor.js";
import { preview } from "./letters.js";
import { live } from "./live.js";
import { exact, number, plural } from "./text.js";
import { releaseBadge, waitText } from "./waiting.js";
import {
  address,
  badge,
  button,
  card,
  empty,
  facts,
  findLink,
  linkButton,
  messageAddress,
  messageLink,
  note,
  pageTitle,
  stateBadge,
  table,
  time,
} from "./widgets.js";

/**
 * @import { Database, Reader } from "./api.js"
 * @import { Place } from "./app.js"
 * @import { Answer } from "./live.js"
 * @typedef {Rows["message"]} Message
 */

const MAX_BEHIND = 20;

/** @param {{ message_id: string | null }} message */
function nameOf({ message_id }) {
  return message_id === null ? "a message without an id" : exact(message_id);
}

/**
 * @param {Database} db
 * @param {Message} message
 * @param {"retry" | "discard" | "restore"} action
 */
function change(db, { id, token }, action) {
  return new Call(db, "change", id, token, action);
}

/**
 * @param {Database} db
 * @param {Message} message
 * @param {Editor} [editor]
 */
async function retry(db, message, editor) {
  const name = nameOf(message);
  const correction = editor?.correction ?? "";
  const order = message.holds_key
    ? "It runs in its place, before the later messages of its key."
    : "It joins the end of its queue, so it can overwrite the work of newer messages.";
  const isDone = await act({
    verb: "Retry",
    title: correction ? `Retry ${name} with your correction?` : `Retry ${name}?`,
    text: [order, correction && [" If it fails again, you can undo the correction.", editor?.changes]],
    call: correction ? new Call(db, "correct", message.id, correction, message.token) : change(db, message, "retry"),
    done: `A retry of ${name} was requested.`,
    next: message.message_id === null ? address("letters") : address("find", { id: message.message_id }),
  });
  if (isDone) forgetDraft(db, message.id);
}

/**
 * @param {Database} db
 * @param {Message} message
 */
async function discard(db, message) {
  const name = nameOf(message);
  const isDone = await act({
    verb: "Discard",
    title: `Discard ${name}?`,
    text: [
      "It is deleted for good.",
      message.holds_key && " The later messages of its key are then handled without it.",
    ],
    call: change(db, message, "discard"),
    destroys: true,
    done: `${name} is discarded.`,
    next: address("letters"),
  });
  if (isDone) forgetDraft(db, message.id);
}

/**
 * @param {Database} db
 * @param {Message} message
 */
function undo(db, message) {
  return act({
    verb: "Undo",
    title: `Undo the correction of ${nameOf(message)}?`,
    text: "It gets its first body back. That does not retry it.",
    call: change(db, message, "restore"),
    done: "The correction is undone.",
    next: location.hash,
  });
}

/**
 * A message that only waits for its turn or for a release needs nobody, and so gets no buttons.
 * @param {Message} message
 */
function needsPerson({ kind, due_at }) {
  return kind !== "held" || due_at !== null;
}

/**
 * @param {Database} db
 * @param {Message} message
 * @param {Rows["body"]} body
 */
function payloadAndButtons(db, message, body) {
  if (settings.isReadOnly || !needsPerson(message)) return bodyView(body);
  const retryButton = button("Retry", () => retry(db, message, editor), { className: "primary" });
  const showCorrection = () => {
    retryButton.disabled = editor?.correction === null;
    fill(retryButton, editor?.correction === "" ? "Retry" : "Retry with correction");
  };
  const editor = textOf(body).isWhole ? new Editor(db, message.id, body, showCorrection) : undefined;
  const discardButton = button("Discard", () => discard(db, message));
  return [editor?.view ?? bodyView(body), h("footer", discardButton, retryButton)];
}

/** @param {Message} message */
function reason(message) {
  const { error, error_code, error_context } = message;
  if (message.awaits_release) return error !== null && h("p", h("strong", error));
  const site = [error_code && `SQLSTATE ${error_code}`, error_context].filter(Boolean).join(" in ");
  return error !== null && h("div.failure", h("strong", error), site && h("p", site));
}

/** @param {Message} message */
function messageFacts(message) {
  return [
    facts({
      Type: message.type === null ? null : exact(message.type),
      Version: message.version,
      "Message id": findLink(message.message_id),
      "Correlation id": findLink(message.correlation_id),
      "Held key": findLink(message.ordering_key),
      Queue: exact(message.queue),
      "Routing key": message.routing_key === null ? null : exact(message.routing_key),
      "Content type": message.content_type,
      Attempts: message.attempts,
      "Failed at": time(message.failed_at),
    }),
    message.headers !== "{}" && element("pre", { tabIndex: 0, ariaLabel: "Headers" }, message.headers),
  ];
}

/**
 * @param {Database} db
 * @param {Message} shown
 */
function behindCard(db, { id, consumer, ordering_key }) {
  if (ordering_key === null) return null;
  const ask = async (/** @type {Reader} */ reader) => ({
    held: (await reader.rows("message", id))[0]?.held ?? null,
    behind: await reader.rows("behind", consumer, ordering_key, id),
  });
  return live(db, ask, ({ calls, value: { held, behind } }) =>
    card(
      held === null ? "Waiting behind it" : `Waiting behind it: ${number(held)}`,
      calls,
      behind.length === 0
        ? empty("None.")
        : table(behind.slice(0, MAX_BEHIND), (m) => m.id, [
            { heading: "Message", cell: (m) => messageLink("message", db, m) },
            { heading: "Type", cell: (m) => m.type },
            { heading: "Payload", cell: preview, kind: "wide" },
          ]),
      behind.length > MAX_BEHIND && note(`These are the first ${MAX_BEHIND}.`),
    ),
  );
}

/** @param {Rows["repairs"][]} repairs */
function repairTable(repairs) {
  return table(repairs, (r) => r.at, [
    { heading: "At", cell: (r) => time(r.at) },
    { heading: "It was", cell: (r) => stateBadge(r.action) },
    { heading: "By", cell: (r) => [r.role, r.login !== r.role && `, logged in as ${r.login}`], kind: "wide" },
  ]);
}

/**
 * @param {Reader} reader
 * @param {string} id
 */
async function askForMessage(reader, id) {
  const [message] = await reader.rows("message", id);
  if (!message) return null;
  // The token makes sure that this is the body which the calls will name.
  const [body] = await reader.rows("body", "current", id, message.token);
  if (!body) throw new Failure({ message: "The message has just changed, and is read again." });
  const { consumer, message_id, is_corrected } = message;
  return {
    message,
    body,
    firstBodies: is_corrected ? await reader.rows("body", "first", id, message.token) : [],
    repairs: message_id === null ? [] : await reader.rows("repairs", consumer, message_id),
  };
}

/**
 * @param {Database} db
 * @param {Call[]} calls
 * @param {NonNullable<Awaited<ReturnType<typeof askForMessage>>>} found
 */
function drawMessage(db, calls, { message, body, firstBodies, repairs }) {
  const only = (/** @type {string} */ name) => calls.filter((call) => call.name === name);
  const row = `${message.kind === "held" ? "held message" : "dead letter"} ${message.id}`;
  const undoButton = writeButton("Undo the correction", () => undo(db, message));
  return [
    pageTitle(`${db.name} · consumer ${message.consumer} · ${row}`, [
      nameOf(message),
      releaseBadge(message) || stateBadge(message.kind),
      message.held !== null && badge("holds its key", "warn"),
      message.is_corrected && badge("corrected", "plain"),
    ]),
    newsOf(db, message),
    reason(message),
    h(
      "div.columns",
      h(
        "div.stack",
        card(
          ["Payload", h("span.muted", plural(body.size, "byte"))],
          only("body"),
          payloadAndButtons(db, message, body),
        ),
        firstBodies.map((first) =>
          card("Before its correction", only("body"), bodyView(first), undoButton && h("footer", undoButton)),
        ),
        repairs.length > 0 && card("Who has changed it", only("repairs"), repairTable(repairs)),
        behindCard(db, message),
      ),
      card("Message", only("message"), messageFacts(message)),
    ),
  ];
}

/**
 * @param {string} place  Where the message was.
 * @param {string | null | undefined} messageId
 */
function gone(place, messageId) {
  const sequel = messageId
    ? linkButton(address("find", { id: messageId }), `See what became of ${exact(messageId)}`)
    : ["Find its id, correlation id or key, or ", linkButton(address("letters"), "Open the dead letters")];
  return note(`This message has left ${place}. `, sequel);
}

/**
 * Adds the message's id to the address, so that a reload can still tell what became of it.
 * @param {string} page
 * @param {Database} db
 * @param {{ id: string, message_id: string | null }} row
 */
function completeAddress(page, db, row) {
  if (!new URLSearchParams(location.hash).has("of")) history.replaceState(null, "", messageAddress(page, db, row));
}

/**
 * Whether the message is still as shown, and what it waits for.
 * @param {Database} db
 * @param {Message} shown
 */
function newsOf(db, shown) {
  const ask = (/** @type {Reader} */ reader) => reader.rows("message", shown.id);
  return live(db, ask, ({ value: [message] }) => {
    if (!message) return gone("the table", shown.message_id);
    if (message.token !== shown.token) return note("It has changed since this page was loaded. ", showAnewButton());
    return message.kind === "held" && note(waitText(message));
  });
}

/** @param {Place} place */
export function messagePage({ asked, parameters: { id = "", of } }) {
  const ask = (/** @type {Reader} */ reader) => askForMessage(reader, id);
  /** @param {Answer<Awaited<ReturnType<typeof ask>>>} answer */
  function draw({ db, calls, value }) {
    if (!value) {
      forgetDraft(db, id);
      return gone("the table", of);
    }
    completeAddress("message", db, value.message);
    return drawMessage(db, calls, value);
  }
  return asked.map((db) => live(db, ask, draw, { once: true }));
}

/** @param {Rows["outbox_message"]} message */
function outboxWait(message) {
  if (message.due_at === null) return null;
  const isRetry = message.is_retry && message.last_error === null;
  return note(isRetry ? waitText(message) : ["It is due to be sent at ", time(message.due_at), "."]);
}

/**
 * @param {Database} db
 * @param {Call[]} calls
 * @param {Rows["outbox_message"]} message
 * @param {Rows["body"]} body
 */
function drawOutboxMessage(db, calls, message, body) {
  const details = facts({
    Type: message.type === null ? null : exact(message.type),
    "Message id": findLink(message.message_id),
    "Ordering key": findLink(message.ordering_key),
    Exchange: exact(message.exchange),
    "Routing key": exact(message.routing_key),
    "Added at": time(message.created_at),
    "Sent at": time(message.published_at),
  });
  return [
    pageTitle(`${db.name} · outbox row ${message.id}`, [nameOf(message), stateBadge(message.state)]),
    message.state === "waiting" && outboxWait(message),
    [message.error, message.last_error].map((error) => error !== null && h("div.failure", h("strong", error))),
    h(
      "div.columns",
      card(["Payload", h("span.muted", plural(body.size, "byte"))], calls.slice(1), bodyView(body)),
      card("Message", calls.slice(0, 1), details),
    ),
  ];
}

/** @param {Place} place */
export function outboxMessagePage({ asked, parameters: { id = "", of } }) {
  let shownId = of;
  const ask = async (/** @type {Reader} */ reader) => ({
    message: (await reader.rows("outbox_message", id))[0],
    body: (await reader.rows("body", "outbox", id, ""))[0],
  });
  /** @param {Answer<Awaited<ReturnType<typeof ask>>>} answer */
  function draw({ db, calls, value: { message, body } }) {
    if (!message || !body) return gone("the outbox", shownId);
    shownId = message.message_id;
    completeAddress("outbox", db, message);
    return drawOutboxMessage(db, calls, message, body);
  }
  return asked.map((db) => live(db, ask, draw));
}
