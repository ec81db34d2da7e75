// Charges an order once: claim its key, call the provider, and then confirm or forget the key.

import { randomUUID } from "node:crypto";
import { sql } from "kysely";
import { db } from "./database.js";
import { logError } from "./log.js";
import { beginCharging, reopenOrder, settleOrder } from "./orders.js";
import { InvalidPayload, type Order } from "./payload.js";
import { providerTimeoutMs, Refusal, requestCharge } from "./provider.js";

// The lease must outlast the call. If this worker dies, others wait that long.
const lease = `${3 * providerTimeoutMs} ms`;

async function claim(key: string, owner: string): Promise<string | undefined> {
  const { rows } = await sql<{ result: "claimed" | "duplicate" | "in_progress" }>`
    SELECT acemq.idempotency_claim(${key}, lease => ${lease}, owner => ${owner}) AS result
  `.execute(db);
  return rows[0]?.result;
}

/** The key names the order and not the message, so it is the same however the message is repeated. */
export async function chargeOrder(order: Order, key: string): Promise<"in_progress" | void> {
  // Without an owner, idempotency_forget() needs the claim's session, which a pool changes.
  const owner = randomUUID();
  const result = await claim(key, owner);
  if (result === "duplicate") return;
  // The other call may still fail, so this message must come again.
  if (result !== "claimed") return "in_progress";

  let isDue, isFirst;
  try {
    ({ isDue, isFirst } = await beginCharging(order));
    // No transaction is open during the call.
    const outcome = isDue ? await requestCharge(key, order) : undefined;
    await db.transaction().execute(async (tx) => {
      if (outcome) await settleOrder(tx, order, outcome);
      const { rows } = await sql<{ held: boolean }>`
        SELECT acemq.idempotency_confirm(${key}, owner => ${owner}) AS held
      `.execute(tx);
      // Another worker may have recorded the charge. The error rolls back, and the message is retried.
      if (!rows[0]?.held) throw new Error(`the claim on ${key} was lost`);
    });
  } catch (error) {
    // A refusal says nothing about an earlier call, or about that of a worker that took the key over.
    const isUncharged = isFirst && error instanceof Refusal;
    // If this fails too, the next attempt waits for the lease to expire.
    const held = await db.transaction().execute(async (tx) => {
      const { rows } = await sql<{ held: boolean }>`
        SELECT acemq.idempotency_forget(${key}, owner => ${owner}) AS held
      `.execute(tx);
      if (rows[0]?.held && isUncharged) await reopenOrder(tx, order);
      return rows[0]?.held;
    }).catch((cause: unknown) => logError(`could not release ${key}`, cause));
    throw held && isUncharged ? new InvalidPayload(error.message) : error;
  }
}
