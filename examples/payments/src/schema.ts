// Brings a database to this release: its tables, and its exchanges, queues and consumers.

import fs from "node:fs/promises";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { sql } from "kysely";
import { FileMigrationProvider, type Migration, Migrator } from "kysely/migration";
import { db } from "./database.js";

// The delays double from 1 s to 30 s, and add up to 10 minutes.
const definitions = sql`
  SELECT acemq.declare_exchange('orders');

  SELECT acemq.declare_queue('charges');
  SELECT acemq.bind('charges', 'orders', 'order.placed');
  -- The key is "charge:" and the order's id. A provider's 429 or 503 costs no attempt, so
  -- give_up_after must end the calls before the provider forgets that key.
  SELECT acemq.consumer_define('charges', 'charges', 'acemq.endpoint', '{
    "concurrency": 10, "max_attempts": 25, "retry_delay_max": "30 s", "give_up_after": "20 h",
    "idempotency_scope": "charge", "idempotency_key": "payload:id"}');

  SELECT acemq.declare_queue('expiries');
  SELECT acemq.bind('expiries', 'orders', 'order.overdue');
  -- A repeated expiry changes nothing, so it needs no key.
  SELECT acemq.consumer_define('expiries', 'expiries', 'acemq.endpoint', '{
    "max_attempts": 25, "retry_delay_max": "30 s", "idempotency_key": "none"}');
`;

async function appliedMigrations(): Promise<string[]> {
  const table = await sql`SELECT 1 WHERE to_regclass('kysely_migration') IS NOT NULL`.execute(db);
  if (table.rows.length === 0) return [];
  const { rows } = await sql<{ name: string }>`SELECT name FROM kysely_migration`.execute(db);
  return rows.map((row) => row.name);
}

/** After a rollback, the database has later migrations, and Kysely refuses any that it lacks. */
async function getMigrations(): Promise<Record<string, Migration>> {
  const migrationFolder = fileURLToPath(new URL("migrations", import.meta.url));
  const migrations = await new FileMigrationProvider({ fs, path, migrationFolder }).getMigrations();
  const ours = Object.keys(migrations);
  for (const name of await appliedMigrations()) {
    if (!ours.every((own) => own < name)) continue;
    console.log(`keeping ${name}, which a later release has applied`);
    migrations[name] = { up: (): Promise<void> => Promise.reject(new Error(`${name} is missing`)) };
  }
  return migrations;
}

export async function migrate(): Promise<void> {
  const migrations = await getMigrations();
  const provider = { getMigrations: (): Promise<typeof migrations> => Promise.resolve(migrations) };
  const { error } = await new Migrator({ db, provider }).migrateToLatest();
  if (error) throw new Error("could not migrate", { cause: error });
}

/** Returns the changes. */
export async function deployDefinitions(): Promise<unknown[]> {
  const changes = await db.transaction().execute(async (tx) => {
    await sql`SELECT acemq.deploy_begin('payments')`.execute(tx);
    await definitions.execute(tx);
    return sql`SELECT * FROM acemq.deploy_end()`.execute(tx);
  });
  return changes.rows;
}
