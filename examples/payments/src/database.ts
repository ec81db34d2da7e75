// The connection pool, which reads PGHOST, PGUSER and so on, and the types of the tables.

import { type Generated, Kysely, PostgresDialect, sql } from "kysely";
import pg from "pg";
import { logError } from "./log.js";
import { integerSetting } from "./settings.js";

export interface Tables {
  orders: {
    id: string;
    customer: string;
    cents: number;
    status: Generated<"placed" | "charging" | "paid" | "declined" | "expired">;
    expires_at: Date;
  };
}

const timeoutMs = integerSetting("DATABASE_TIMEOUT_MS", 20_000);

// After a failover, a connection may lead to the old primary, which is read-only or silent. Kysely
// keeps it after an error, so only a lifetime below the timeout makes the pool open a new one.
const pool = new pg.Pool({
  query_timeout: timeoutMs,
  connectionTimeoutMillis: timeoutMs / 2,
  maxLifetimeSeconds: timeoutMs / 2 / 1000,
});

// Without these listeners, a lost connection would end the process. The client's one logs it.
pool.on("error", () => {});
pool.on("connect", (client) => client.on("error", (error) => logError("database", error)));

export const db = new Kysely<Tables>({ dialect: new PostgresDialect({ pool }) });

/** Fails if the database is unreachable or read-only. */
export async function requireWritable(): Promise<void> {
  const { rows } = await sql<{ transaction_read_only: string }>`SHOW transaction_read_only`.execute(db);
  if (rows[0]?.transaction_read_only !== "off") throw new Error("the database is read-only");
}
