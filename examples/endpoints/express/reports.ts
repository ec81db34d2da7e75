// Keeps a copy of each sale. Run it with `node reports.ts`.

import express from "express";
import { Pool, type PoolClient } from "pg";
import { endpoint, type Message, Rejected } from "./endpoint.ts";

interface Sale {
  id: number | string;
  total?: number;
  revision: number | string;
}

async function handle(tx: PoolClient, message: Message): Promise<void> {
  const sale = message.payload as Sale | null;
  if (!["order.placed", "order.changed", "order.deleted"].includes(message.type) || !sale) {
    throw new Rejected(`unknown message: ${message.type}`);
  }
  await tx.query(
    `INSERT INTO sale_copies (id, total, revision, deleted) VALUES ($1, $2, $3, $4)
     ON CONFLICT (id) DO UPDATE
     SET total = excluded.total, revision = excluded.revision, deleted = excluded.deleted
     WHERE sale_copies.revision < excluded.revision`,
    [sale.id, sale.total, sale.revision, message.type === "order.deleted"],
  );
  await tx.query(
    `SELECT acemq.outbox_add('', 'receipts', jsonb_build_object('id', $1::bigint, 'revision', $2::bigint),
                             message_id => $3, ordering_key => $4, correlation_id => $5)`,
    [sale.id, sale.revision, `receipt-${sale.id}-${sale.revision}`, `sale-${sale.id}`, message.correlation_id],
  );
}

// The limits end a wait for a database that has fallen silent.
const pool = new Pool({
  connectionString: process.env.DATABASE_URL,
  connectionTimeoutMillis: 5000,
  query_timeout: 40_000,
});
// Without these listeners, a lost connection would end the process. The client's one logs it.
pool.on("error", () => {});
pool.on("connect", (client) => client.on("error", (error) => console.error(`database: ${error.message}`)));

const app = express();
app.use(endpoint("reports", pool, handle));
app.listen(Number(process.env.PORT ?? 8000), "127.0.0.1");
