// The page One message: a dead letter or a held message with its calls, or a message of the outbox.
//
// It does not redraw itself, since somebody may be typing.  So every call says what the page has shown, and does
// nothing if the message has changed since.

import { act, writeButton } from "./actions.js";
import { Call, settings } from "./api.js";
import { element, fill, h } from "./dom.js";
import { Editor, bodyView, textOf } from "./editor.js";
import { messageLink, preview, releaseBadge, releaseNote } from "./letters.js";
import { live } from "./live.js";
import { exact, number, plural } from "./text.js";
import {
  address,
  badge,
  button,
  card,
  empty,
  facts,
  findLink,
  note,
  pageTitle,
  stateBadge,
  table,
  time,
} from "./widgets.js";

/**
 * @import { Database, Reader } from "./api.js"
 * @import { Place } from "./app.js"
 * @typedef {Rows["message"]} Message
 */

const MAX_BEHIND = 20;

/** @param {{ message_id: string | null }} message */
function nameOf({ message_id }) {
  return message_id === null ? "a message without an id" : exact(message_id);
}

/**
 * The parameters by which a statement recognises the message as the page has shown it.
 * @param {Message} message
 */
function asShown({ id, failed_at, digest }) {
  return [id, failed_at ?? "", digest];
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
    call: new Call(db, "retry", ...asShown(message), correction),
    done: `${name} is on its way.`,
  });
  if (isDone)
    location.hash = message.message_id === null ? address("letters") : address("find", { id: message.message_id });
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
    text: ["It is deleted for good.", message.holds_key && " The later messages of its key go on without it."],
    call: new Call(db, "discard", ...asShown(message)),
    destroys: true,
    done: `${name} is discarded.`,
  });
  if (isDone) location.hash = address("letters");
}

/**
 * @param {Database} db
 * @param {Message} message
 */
async function undo(db, message) {
  const isDone = await act({
    verb: "Undo",
    title: `Undo the correction of ${nameOf(message)}?`,
    text: "It gets its first body back. That does not retry it.",
    call: new Call(db, "restore", ...asShown(message)),
    done: "The correction is undone.",
  });
  if (isDone) dispatchEvent(new HashChangeEvent("hashchange"));
}

/**
 * A message that only waits for its turn or for a release needs nobody, and so gets no buttons.
 * @param {Message} message
 */
function needsPerson({ kind, due_at, awaits_release }) {
  return !awaits_release && (kind !== "held" || due_at !== null);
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
  const { kind, error, error_code, error_context, due_at } = message;
  if (message.awaits_release) return note(h("p", h("strong", error)), releaseNote(message));
  const site = [error_code && `SQLSTATE ${error_code}`, error_context].filter(Boolean).join(" in ");
  return [
    kind === "held" && due_at === null && note("It goes on by itself, when it has its turn."),
    kind === "held" && due_at !== null && note("It is tried again by itself, at ", time(due_at), "."),
    error !== null && h("div.failure", h("strong", error), site && h("p", site)),
  ];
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
 * @param {Rows["behind"][]} behind
 */
function behindTable(db, behind) {
  return [
    table(behind.slice(0, MAX_BEHIND), [
      { heading: "Message", cell: (m) => messageLink("message", db, m) },
      { heading: "Type", cell: (m) => m.type },
      { heading: "Payload", cell: preview, kind: "wide" },
    ]),
    behind.length > MAX_BEHIND && note(`These are the first ${MAX_BEHIND}.`),
  ];
}

/** @param {Rows["repairs"][]} repairs */
function repairTable(repairs) {
  return table(repairs, [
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
  // The digest makes sure that this is the body which the calls will name.
  const [body] = message ? await reader.rows("body", "current", id, message.digest) : [];
  if (!message || !body) return null;
  const { consumer, message_id, ordering_key, is_corrected } = message;
  return {
    message,
    body,
    firstBodies: is_corrected ? await reader.rows("body", "first", id, message.digest) : [],
    behind: ordering_key === null ? [] : await reader.rows("behind", consumer, ordering_key, id),
    repairs: message_id === null ? [] : await reader.rows("repairs", consumer, message_id),
  };
}

/**
 * @param {Database} db
 * @param {Call[]} calls
 * @param {NonNullable<Awaited<ReturnType<typeof askForMessage>>>} found
 */
function drawMessage(db, calls, { message, body, firstBodies, behind, repairs }) {
  const only = (/** @type {string} */ name) => calls.filter((call) => call.name === name);
  const row = `${message.kind === "held" ? "held message" : "dead letter"} ${message.id}`;
  const undoButton = writeButton("Undo the correction", () => undo(db, message));
  const behindTitle = message.held === null ? "Waiting behind it" : `Waiting behind it: ${number(message.held)}`;
  return [
    pageTitle(`${db.name} · consumer ${message.consumer} · ${row}`, [
      nameOf(message),
      releaseBadge(message) || stateBadge(message.kind),
      message.held !== null && badge("holds its key", "warn"),
      message.is_corrected && badge("corrected", "plain"),
    ]),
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
        behind.length > 0 && card(behindTitle, only("behind"), behindTable(db, behind)),
      ),
      card("Message", only("message"), messageFacts(message)),
    ),
  ];
}

/** @param {Place} place */
export function messagePage({ asked, parameters: { id = "" } }) {
  const gone = "This message has left the table, or has just changed. Find its id to see what has become of it.";
  const ask = (/** @type {Reader} */ reader) => askForMessage(reader, id);
  return asked.map((db) =>
    live(db, ask, ({ calls, value }) => (value ? drawMessage(db, calls, value) : empty(gone)), false),
  );
}

/**
 * @param {Database} db
 * @param {Call[]} calls
 * @param {Rows["outbox_message"]} message
 * @param {Rows["body"]} body
 */
function drawOutboxMessage(db, calls, message, body) {
  const details = facts({
    Type: exact(message.type),
    "Message id": findLink(message.message_id),
    "Ordering key": findLink(message.ordering_key),
    Exchange: exact(message.exchange),
    "Routing key": exact(message.routing_key),
    "Added at": time(message.created_at),
    "Sent at": time(message.published_at),
  });
  return [
    pageTitle(`${db.name} · outbox row ${message.id}`, [nameOf(message), stateBadge(message.state)]),
    message.last_error !== null && h("div.failure", h("strong", message.last_error)),
    h(
      "div.columns",
      card(["Payload", h("span.muted", plural(body.size, "byte"))], calls.slice(1), bodyView(body)),
      card("Message", calls.slice(0, 1), details),
    ),
  ];
}

/** @param {Place} place */
export function outboxMessagePage({ asked, parameters: { id = "" } }) {
  const ask = async (/** @type {Reader} */ reader) => ({
    message: (await reader.rows("outbox_message", id))[0],
    body: (await reader.rows("body", "outbox", id, ""))[0],
  });
  return asked.map((db) =>
    live(
      db,
      ask,
      ({ calls, value: { message, body } }) =>
        message && body ? drawOutboxMessage(db, calls, message, body) : empty("This message has left the outbox."),
      false,
    ),
  );
}
