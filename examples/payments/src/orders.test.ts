// Follows an order without a broker: acemq.test_requests() says what the relay would post.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { sql } from "kysely";
import { db } from "./database.js";
import { type Message, orderIn } from "./payload.js";
import { deployDefinitions, migrate } from "./schema.js";

// This comes first, because it fails in a database that sends real messages.
await sql`SELECT acemq.test_reset()`.execute(db);
await migrate();
await deployDefinitions();

// These modules read their settings when they are loaded.
process.env.PROVIDER_PORT = "0";
const provider = await import("./stand-in.js");
process.env.PROVIDER_URL = provider.url;
const { chargeOrder } = await import("./charge.js");
const { placeOrder } = await import("./orders.js");

async function messagesFor(consumer: string): Promise<Message[]> {
  const { rows } = await sql<{ body: string }>`
    SELECT body FROM acemq.test_requests(${consumer})`.execute(db);
  return rows.map((row) => JSON.parse(row.body) as Message);
}

await test("an order is charged once, although it and its message are repeated", async () => {
  const order = { id: randomUUID(), customer: "acme", cents: 1990 };
  assert.equal(await placeOrder(order), "placed");
  assert.equal(await placeOrder(order), "repeated");
  assert.equal(await placeOrder({ ...order, cents: 1 }), "conflicting");

  const messages = await messagesFor("charges");
  assert.deepEqual(await Promise.all(messages.map(orderIn)), [order]);
  for (const message of [...messages, ...messages]) await chargeOrder(await orderIn(message), message.key);

  const row = await db.selectFrom("orders").select("status").where("id", "=", order.id).execute();
  assert.deepEqual(row, [{ status: "paid" }]);
  assert.deepEqual([...provider.charges.values()], [1990]);

  // The expiry was cancelled, so it does not arrive however much time passes.
  await sql`SELECT acemq.test_drain('1 day')`.execute(db);
  assert.deepEqual(await messagesFor("expiries"), []);
});

provider.server.close();
await db.destroy();
