// Follows an order without a broker: acemq.test_queue() says what the worker would receive.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { sql } from "kysely";
import { db } from "./database.js";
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
const { parseOrder } = await import("./payload.js");

async function bodiesIn(queue: string): Promise<Buffer[]> {
  const { rows } = await sql<{ body: string }>`
    SELECT payload::text AS body FROM acemq.test_queue(${queue})`.execute(db);
  return rows.map((row) => Buffer.from(row.body));
}

await test("an order is charged once, although it and its message are repeated", async () => {
  const order = { id: randomUUID(), customer: "acme", cents: 1990 };
  assert.equal(await placeOrder(order), "placed");
  assert.equal(await placeOrder(order), "repeated");
  assert.equal(await placeOrder({ ...order, cents: 1 }), "conflicting");

  const received = await Promise.all((await bodiesIn("charges")).map(parseOrder));
  assert.deepEqual(received, [order]);
  for (const delivery of [...received, ...received]) await chargeOrder(delivery);

  const row = await db.selectFrom("orders").select("status").where("id", "=", order.id).execute();
  assert.deepEqual(row, [{ status: "paid" }]);
  assert.deepEqual([...provider.charges.values()], [1990]);

  // The expiry was cancelled, so it does not arrive however much time passes.
  await sql`SELECT acemq.test_drain('1 day')`.execute(db);
  assert.deepEqual(await bodiesIn("expiries"), []);
});

provider.server.close();
await db.destroy();
