// Makes an Express route that takes the messages which acemq-relay posts, and handles each once.

import express, { type Request, type Router } from "express";
import type { Pool, PoolClient } from "pg";
import { Webhook } from "standardwebhooks";

export interface Message {
  consumer: string;
  key: string;
  id: string | null;
  type: string;
  version: number;
  correlation_id: string | null;
  /** A number that JavaScript would change, such as 98765432109876.54, is a string here. */
  payload: unknown;
}

/** Only its work on this client commits with the message's key. */
export type Handler = (tx: PoolClient, message: Message) => Promise<void>;

/** Makes a dead letter at once. Use it for a bad message, not for a business outcome. */
export class Rejected extends Error {}

/** The message comes again after the delay, and loses no attempt. */
abstract class Later extends Error {
  abstract readonly status: number;
  readonly delayMs: number;

  constructor(reason: string, delayMs: number) {
    super(reason);
    this.delayMs = delayMs;
  }
}

/** A handler throws this when something that all messages need is down or busy. */
export class Unavailable extends Later {
  readonly status = 503;
}

/** A handler throws this when only its own message must wait. */
export class Postponed extends Later {
  readonly status = 409;
}

type Answer = [status: number, text?: string, headers?: Record<string, string>];

/** Mount it before express.json() and any login, because the signature covers the raw body. */
export function endpoint(consumer: string, pool: Pool, handle: Handler): Router {
  const webhook = new Webhook(process.env.ACEMQ_ENDPOINT_SECRET ?? "");

  async function answer(tx: PoolClient, request: Request): Promise<Answer> {
    const body = String(request.body);
    try {
      webhook.verify(body, request.headers as Record<string, string>);
    } catch {
      return [401, "wrong signature"];
    }
    const message = JSON.parse(body, inexactAsText) as Message;
    if (message.consumer !== consumer) return [401, `this route is for the consumer ${consumer}`];

    try {
      await handleOnce(tx, message, handle);
      return [204];
    } catch (error) {
      if (!(error instanceof Rejected || error instanceof Later)) throw error;
      await tx.query("ROLLBACK");
      if (!(error instanceof Later)) return [422, error.message];
      const seconds = error.delayMs > 0 ? Math.ceil(error.delayMs / 1000) : 1;
      return [error.status, error.message, { "Retry-After": String(seconds) }];
    }
  }

  const rawBody = express.raw({ type: "application/json", limit: "32mb" });
  return express.Router().post(`/acemq/${consumer}`, rawBody, async (request, response) => {
    let tx: PoolClient | undefined;
    try {
      // Connect first, so that a refused login fails the relay's probes too, and the messages wait.
      tx = await pool.connect();
      const [status, text, headers = {}] = await answer(tx, request);
      tx.release();
      response.status(status).set(headers).type("text").send(text);
    } catch (error) {
      tx?.release(true); // closes the connection, which rolls back
      // Express would answer with the error's own status, and 401 or 422 mean something else to the relay.
      // The whole error must not be logged, because that of an HTTP client holds its credentials.
      console.error(`could not handle a message for ${consumer}:`, error instanceof Error ? error.stack : error);
      response.status(500).type("text").send("see the log");
    }
  });
}

async function handleOnce(tx: PoolClient, message: Message, handle: Handler): Promise<void> {
  await tx.query("BEGIN");
  const { rows } = await tx.query<{ claim: string }>("SELECT acemq.idempotency_claim($1) AS claim", [message.key]);
  if (rows[0]?.claim === "in_progress") throw new Postponed("another request holds the key", 5 * 1000);
  if (rows[0]?.claim === "claimed") {
    await handle(tx, message);
    // This fails if the handler has swallowed an error, after which a commit would silently roll back.
    await tx.query("SELECT acemq.idempotency_confirm($1)", [message.key]);
  }
  await tx.query("COMMIT");
}

// JSON.parse would round an integer above 2^53, and most other numbers with more than 15 digits.
function inexactAsText(_key: string, value: unknown, context?: { source?: string }): unknown {
  if (typeof value !== "number" || !context?.source) return value;
  const isExact = Math.abs(value) <= Number.MAX_SAFE_INTEGER && digits(String(value)) === digits(context.source);
  return isExact ? value : context.source;
}

/** The significant digits of a number, such as "105" for "-0.01050e7". */
function digits(number: string): string | undefined {
  return /[1-9](\d*[1-9])?/.exec(number.replace(/\.|e.*/gi, ""))?.[0];
}
