// Checks payloads against their schema in acemq's registry.

import type { Message } from "amqplib";
import { sql } from "kysely";
import pg from "pg";
import { db } from "./database.js";

export interface Order {
  id: string;
  customer: string;
  cents: number;
}

/** The version of the schema that the type Order describes. */
export const ORDER_VERSION = 1;

/** Another attempt with the same payload would fail too. */
export class InvalidPayload extends Error {}

export async function parseOrder(body: Buffer): Promise<Order> {
  const text = body.toString();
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
  const version = Number(message.properties.headers?.["x-acemq-version"] ?? 1);
  if (version !== ORDER_VERSION) throw new InvalidPayload(`unknown version ${version}`);
  return parseOrder(message.content);
}
