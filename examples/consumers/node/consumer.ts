// Keeps a copy of each sale, with node-postgres and amqplib. Change QUEUE and handle() for your own work.

import { setTimeout } from "node:timers/promises";
import { connect, type Message } from "amqplib";
import { DatabaseError, Pool, type PoolClient } from "pg";
import { z } from "zod";

const QUEUE = "reports";
const MAX_ATTEMPTS = 10;
const RETRY_MS = 1000;
const TIMEOUT_MS = 40_000;

const Envelope = z.object({
  "x-acemq-type": z.enum(["order.placed", "order.changed", "order.deleted"]),
  "x-acemq-version": z.literal(1),
  "x-acemq-correlation": z.string().optional(),
});
const Sale = z.object({ id: z.string(), total: z.int().nullish(), revision: z.int() });

async function handle(tx: PoolClient, message: Message): Promise<void> {
  const headers = Envelope.parse(message.properties.headers);
  const sale = Sale.parse(JSON.parse(message.content.toString(), idAsText));
  await tx.query(
    `INSERT INTO sale_copies (id, total, revision, deleted) VALUES ($1, $2, $3, $4)
     ON CONFLICT (id) DO UPDATE
     SET total = excluded.total, revision = excluded.revision, deleted = excluded.deleted
     WHERE sale_copies.revision < excluded.revision`,
    [sale.id, sale.total, sale.revision, headers["x-acemq-type"] === "order.deleted"],
  );
  await tx.query(
    `SELECT acemq.outbox_add('', 'receipts', jsonb_build_object('id', $1::bigint, 'revision', $2::bigint),
                             ordering_key => 'sale-' || $1, correlation_id => $3)`,
    [sale.id, sale.revision, headers["x-acemq-correlation"]],
  );
}

// JSON.parse would round an id above 2^53.
function idAsText(key: string, value: unknown, context?: { source?: string }): unknown {
  return key === "id" && typeof value === "number" ? context?.source : value;
}

// Records the message's key with its work. Returns false while another instance holds the key.
async function handleOnce(tx: PoolClient, message: Message): Promise<boolean> {
  // Without an id, a duplicate cannot be recognised.
  if (message.properties.messageId) {
    const key = `${QUEUE}:${message.properties.messageId}`;
    const { rows } = await tx.query<{ claim: string }>("SELECT acemq.idempotency_claim($1) AS claim", [key]);
    if (rows[0]?.claim !== "claimed") return rows[0]?.claim === "duplicate";
    await tx.query("SELECT acemq.idempotency_confirm($1)", [key]);
  }
  await handle(tx, message);
  return true;
}

// An ORM such as Drizzle wraps the driver's error.
function sqlstate(error: unknown): string {
  if (error instanceof DatabaseError) return error.code ?? "";
  return error instanceof Error ? sqlstate(error.cause) : "";
}

// Waiting does not cure an invalid value, a violated constraint or a RAISE.
function isBadData(error: unknown): boolean {
  return error instanceof SyntaxError || error instanceof z.ZodError || /^(22|23|P0)/.test(sqlstate(error));
}

// Runs one transaction. "wait" costs no attempt: the key is busy, or the database unreachable or read-only.
async function attempt(message: Message): Promise<"done" | "wait" | "late" | "failed" | "bad data"> {
  let tx: PoolClient | undefined;
  let deadline = Infinity;
  try {
    tx = await pool.connect();
    await tx.query("BEGIN");
    deadline = performance.now() + TIMEOUT_MS;
    const isDone = await handleOnce(tx, message);
    await tx.query("COMMIT");
    tx.release();
    if (!isDone) console.error("waiting for another instance, which holds the key of", message.properties.messageId);
    return isDone ? "done" : "wait";
  } catch (error) {
    console.error("could not handle message", message.properties.messageId, error);
    const isReachable = await tx?.query("ROLLBACK").then(() => true, () => false);
    tx?.release(true); // after a failover the connection may lead to the old primary
    if (!isReachable || sqlstate(error) === "25006") return performance.now() < deadline ? "wait" : "late";
    return isBadData(error) ? "bad data" : "failed";
  }
}

// Retries in place, so that no later message passes. The broker takes back what is left unsettled.
async function settle(message: Message): Promise<void> {
  let attempts = 0;
  let timeouts = 0; // the first may be a failover
  while (!stopping) {
    const outcome = await attempt(message);
    if (outcome === "done") return channel.ack(message);
    if (outcome === "failed" || (outcome === "late" && ++timeouts > 1)) attempts++;
    if (outcome === "bad data" || attempts === MAX_ATTEMPTS) return channel.reject(message, false);
    await setTimeout(RETRY_MS);
  }
}

async function stop(): Promise<void> {
  if (stopping) return;
  stopping = true;
  await current;
  await channel.off("close", exitUnsubscribed).close();
  await broker.close();
  process.exit(); // pool.end() would wait for a database that has vanished
}

function exitUnsubscribed(): never {
  console.error("the subscription has ended");
  process.exit(1);
}

let stopping = false;
let current = Promise.resolve();

const env = z.object({ DATABASE_URL: z.string(), AMQP_URL: z.string() }).parse(process.env);
const pool = new Pool({ connectionString: env.DATABASE_URL, connectionTimeoutMillis: 5000, query_timeout: TIMEOUT_MS });
// Without these listeners, a lost connection would end the process.
pool.on("error", console.error).on("connect", (client) => client.on("error", console.error));

const broker = await connect(env.AMQP_URL, { timeout: TIMEOUT_MS });
const channel = await broker.createChannel();
channel.on("error", console.error).on("close", exitUnsubscribed);
await channel.prefetch(1);
for (const signal of ["SIGTERM", "SIGINT"]) process.on(signal, () => void stop());
await channel.consume(QUEUE, (message) => {
  if (!message) exitUnsubscribed();
  current = current.then(() => settle(message));
});
