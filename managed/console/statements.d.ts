// The rows of web/statements.sql, for tsc.  Every value but a boolean is text, so that no number is rounded.

type Nullable = string | null;

interface Preview {
  id: string;
  message_id: Nullable;
  size: string;
  /** Only its start.  Null if the body is large, or is no JSON. */
  payload: Nullable;
}

/** What a message waits for. */
interface Wait {
  due_at: Nullable;
  awaits_release: boolean;
  /** Null if it has no consumer. */
  consumer_state: Nullable;
  is_endpoint: boolean | null;
}

interface WaitingMessage extends Wait {
  id: string;
  message_id: Nullable;
  type: Nullable;
  consumer: string;
  error: Nullable;
}

interface QueueCount {
  name: string;
  messages: string;
  consumers: string;
  checked_at: string;
  is_old: boolean;
}

/** The statements that change one thing.  It is done if there is a row, unless that says otherwise. */
type SingleWrite = "pause" | "resume" | "skip" | "release" | "give_up" | "change" | "correct";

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
    /** A JSON array of queues. */
    moving_from: Nullable;
    token: string;
    is_endpoint: boolean;
    is_reader: boolean;
    stopped_by: Nullable;
    state: string;
    problem: Nullable;
    last_error: Nullable;
    last_error_at: Nullable;
    acked: string;
    retried: string;
    /** Of a stream reader, once it is known. */
    lag: Nullable;
    has_caught_up: boolean;
    waiting: Nullable;
    /** When `waiting` was counted, if that is too long ago. */
    old_count_at: Nullable;
    dead_in_broker: string;
    old_dead_count_at: Nullable;
    dead: string;
  };
  releasing: { name: string };
  resume_effects: { token: string; is_paused: boolean; stopped_by: Nullable; retries: string; released: string };
  sagas: { name: string; unfinished: string; stalled: string; unresolved: string; example: Nullable };
  unsent: {
    id: string;
    token: string;
    ordering_key: Nullable;
    behind: string;
    message_id: string;
    exchange: string;
    routing_key: string;
    attempts: string;
    last_error: Nullable;
    state: string;
  };
  queues: QueueCount;
  dead_queues: QueueCount;
  groups: {
    error_group: string;
    consumer: string;
    letters: string;
    held_keys: string;
    first_id: string;
    last_id: string;
    last_failed_at: string;
    message_id: Nullable;
    type: Nullable;
    /** A JSON array of the errors of its first hundred dead letters, each with its count. */
    texts: Nullable;
    error_context: Nullable;
  };
  letters: Preview & {
    consumer: string;
    error: Nullable;
    ordering_key: Nullable;
    held: Nullable;
    failed_at: string;
  };
  held_waits: WaitingMessage;
  outbox_retries: WaitingMessage;
  message: Wait & {
    id: string;
    token: string;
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
    failed_at: Nullable;
    ordering_key: Nullable;
    held: Nullable;
    holds_key: boolean;
    headers: Nullable;
    is_corrected: boolean;
  };
  body: {
    /** The whole payload, or null. */
    payload: Nullable;
    /** The bytes in hex, or the first ones of a large body. */
    start: string;
    size: string;
  };
  behind: Preview & { type: Nullable };
  repairs: { at: string; action: string; role: string; login: string };
  changes: { path: string; old_value: Nullable; new_value: Nullable; total: string };
  check: { breach: Nullable };
  outbox_message: Wait & {
    id: string;
    message_id: string;
    type: Nullable;
    is_retry: boolean;
    /** Why its consumer has failed or postponed it. */
    error: Nullable;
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
  topology: {
    kind: "exchange" | "queue" | "binding";
    name: string;
    state: string;
    type: Nullable;
    fallback: Nullable;
    /** This and the following are those of a binding. */
    exchange: Nullable;
    routing_key: Nullable;
    target: Nullable;
    to_queue: boolean;
    x_match: Nullable;
    arguments: Nullable;
  };
}
