// Every release runs this before it starts the API and the worker.

import fs from "node:fs/promises";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { FileMigrationProvider, Migrator, sql } from "kysely";
import { db } from "./database.js";

const definitions = sql`
  SELECT acemq.declare_exchange('orders');

  SELECT acemq.declare_queue('charges');
  SELECT acemq.bind('charges', 'orders', 'order.placed');

  SELECT acemq.declare_queue('expiries');
  SELECT acemq.bind('expiries', 'orders', 'order.overdue');
`;

async function migrate(): Promise<void> {
  const migrationFolder = fileURLToPath(new URL("migrations", import.meta.url));
  const provider = new FileMigrationProvider({ fs, path, migrationFolder });
  const { error } = await new Migrator({ db, provider }).migrateToLatest();
  if (error) throw new Error("could not migrate", { cause: error });
}

async function deployDefinitions(): Promise<void> {
  const changes = await db.transaction().execute(async (tx) => {
    await sql`SET LOCAL acemq.deploy_strict = on`.execute(tx);
    await sql`SELECT acemq.deploy_begin('payments')`.execute(tx);
    await definitions.execute(tx);
    return sql`SELECT * FROM acemq.deploy_end()`.execute(tx);
  });
  console.table(changes.rows);
}

try {
  await migrate();
  await deployDefinitions();
  // The broker sees the definitions only after the commit. This fails if it refuses one.
  await sql`SELECT acemq.topology_wait('1 min')`.execute(db);
} finally {
  await db.destroy();
}
