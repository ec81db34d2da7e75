// Checks payloads against their schema in acemq's registry.

import { sql } from "kysely";
import pg from "pg";
import { db } from "./database.js";

/** The body of a request from acemq-relay. */
export interface Message {
  consumer: string;
  key: string;
  version: number;
  attempt: number;
  payload: unknown;
}

export interface Order {
  id: string;
  customer: string;
  cents: number;
}

/** The version of the schema that the type Order describes. */
export const ORDER_VERSION = 1;

/** Another attempt with the same payload would fail too. */
export class InvalidPayload extends Error {}

export async function parseOrder(text: string): Promise<Order> {
  try {
    await sql`
      SELECT acemq.schema_validate('order', ${text}::text::jsonb, ${ORDER_VERSION})`.execute(db);
  } catch (error) {
    // Class 22 has both malformed JSON and a payload that breaks the schema.
    const isInvalid = error instanceof pg.DatabaseError && error.code?.startsWith("22");
    throw isInvalid ? new InvalidPayload(error.message) : error;
  }
  const { id, customer, cents } = JSON.parse(text) as Order;
  return { id, customer, cents };
}

/** After a rollback, the queue can hold a later version, whose fields may mean something else. */
export async function orderIn(message: Message): Promise<Order> {
  if (message.version !== ORDER_VERSION) throw new InvalidPayload(`unknown version ${message.version}`);
  return parseOrder(JSON.stringify(message.payload));
}
