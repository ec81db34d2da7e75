// Every release runs this before it starts the API and the worker, also after a rollback.

import { sql } from "kysely";

// These modules read the setting when they are loaded. A deploy's statements may take longer.
process.env.DATABASE_TIMEOUT_MS ??= "90000";
const { db } = await import("./database.js");
const { deployDefinitions, migrate } = await import("./schema.js");

try {
  await migrate();
  console.table(await deployDefinitions());
  // The broker sees the definitions only after the commit. This fails if it refuses one.
  await sql`SELECT acemq.topology_wait('1 min')`.execute(db);
} finally {
  await db.destroy();
}
