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

/** Whether work that ended with this error met a database that is unreachable or read-only. */
export async function isOutage(error: unknown): Promise<boolean> {
  // The server is read-only, has no free connection, or is stopping or starting.
  if (error instanceof pg.DatabaseError && /^(25006|53300|57P)/.test(error.code ?? "")) return true;
  // A network error has no SQLSTATE, and could also be the provider's, so try the database.
  return sql`SELECT 1`.execute(db).then(() => false, () => true);
}
