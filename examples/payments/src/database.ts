// The connection pool, which reads PGHOST, PGUSER and so on, and the types of the tables.

import { type Generated, Kysely, PostgresDialect } from "kysely";
import pg from "pg";

export interface Tables {
  orders: {
    id: string;
    customer: string;
    cents: number;
    status: Generated<"placed" | "charging" | "paid" | "declined" | "expired">;
  };
}

const pool = new pg.Pool({ connectionTimeoutMillis: 10_000 });

// Without these listeners, a lost connection would end the process.
pool.on("error", console.error);
pool.on("connect", (client) => client.on("error", console.error));

export const db = new Kysely<Tables>({ dialect: new PostgresDialect({ pool }) });
