// The rows of web/statements.sql, for tsc.  Every value but a boolean is text, so that no number is rounded.

type Nullable = string | null;

interface Preview {
  id: string;
  message_id: Nullable;
  size: string;
  /** Only its start.  Null if the body is large, or is no JSON. */
  payload: Nullable;
}

interface Retry {
  id: string;
  message_id: Nullable;
  queue: string;
  about: Nullable;
  due_at: string;
}

/** The statements that change one thing.  It is done if there is a row, unless that says otherwise. */
type SingleWrite = "pause" | "resume" | "skip" | "release" | "give_up" | "retry" | "discard" | "restore";

interface Rows
  extends
    Record<SingleWrite, { done?: boolean }>,
    Record<"retry_group" | "discard_group", { done: string; reached: Nullable }> {
  identity: { role: string; is_extension: boolean; keeps_sent: boolean };
  problems: { check: string; detail: Nullable; hint: Nullable; urgent: boolean };
  status: {
    state: string;
    pending: Nullable;
    published: Nullable;
    retired: Nullable;
    oldest_age: Nullable;
    has_failed: boolean;
  };
  consumers: {
    name: string;
    queue: string;
    is_endpoint: boolean;
    state: string;
    problem: Nullable;
    last_error: Nullable;
    last_error_at: Nullable;
    acked: string;
    retried: string;
    waiting: Nullable;
    dead_in_broker: string;
    dead: string;
  };
  sagas: { name: string; unfinished: string; stalled: string; unresolved: string; example: Nullable };
  unsent: {
    id: string;
    message_id: string;
    exchange: string;
    routing_key: string;
    attempts: string;
    last_error: Nullable;
    state: string;
  };
  dead_queues: { name: string; messages: string };
  groups: {
    error_group: string;
    consumer: string;
    letters: string;
    held_keys: string;
    first_id: string;
    last_id: string;
    last_failed_at: string;
    type: Nullable;
    /** A JSON array of the errors of its first hundred dead letters, each with its count. */
    texts: Nullable;
    error_context: Nullable;
    cause: Nullable;
    awaits_release: boolean;
  };
  letters: Preview & {
    consumer: string;
    error: Nullable;
    awaits_release: boolean;
    ordering_key: Nullable;
    held: Nullable;
    failed_at: string;
  };
  held_retries: Retry;
  outbox_retries: Retry;
  message: {
    id: string;
    kind: "dead_lettered" | "parked" | "held";
    consumer: string;
    queue: string;
    message_id: Nullable;
    correlation_id: Nullable;
    type: Nullable;
    version: Nullable;
    content_type: Nullable;
    routing_key: Nullable;
    attempts: Nullable;
    error: Nullable;
    error_code: Nullable;
    error_context: Nullable;
    cause: Nullable;
    awaits_release: boolean;
    failed_at: Nullable;
    due_at: Nullable;
    ordering_key: Nullable;
    held: Nullable;
    holds_key: boolean;
    headers: Nullable;
    is_corrected: boolean;
    digest: string;
  };
  body: {
    /** The whole payload, or null. */
    payload: Nullable;
    /** The first bytes, in hex. */
    start: string;
    size: string;
  };
  behind: Preview & { type: Nullable };
  repairs: { at: string; action: string; role: string; login: string };
  changes: { path: string; old_value: Nullable; new_value: Nullable; total: string };
  check: { breach: Nullable };
  outbox_message: {
    id: string;
    message_id: string;
    type: string;
    exchange: string;
    routing_key: string;
    ordering_key: Nullable;
    created_at: string;
    published_at: Nullable;
    last_error: Nullable;
    state: string;
  };
  find: {
    message_id: Nullable;
    state: string;
    at: Nullable;
    place: Nullable;
    detail: Nullable;
    role: Nullable;
    view_name: Nullable;
    row_id: Nullable;
  };
  next_range: { reached: Nullable };
  find_in_payloads: Preview & { consumer: string };
  bindings: { exchange: string; routing_key: string; target: string; is_queue: boolean; state: string };
}
