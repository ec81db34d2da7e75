// A registered version never changes, so each new one gets a migration.

import { type Kysely, sql } from "kysely";

const schema = JSON.stringify({
  type: "object",
  required: ["id", "customer", "cents"],
  properties: {
    // Only one spelling is allowed, because the id becomes part of an idempotency key.
    id: { type: "string", pattern: "^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$" },
    customer: { type: "string", pattern: "^[\\w-]{1,64}$" },
    cents: { type: "integer", minimum: 1, maximum: 100_000_000 },
  },
});

export async function up(db: Kysely<unknown>): Promise<void> {
  await sql`SELECT acemq.schema_register_as('order', 1, 'json-schema', ${schema})`.execute(db);
}
