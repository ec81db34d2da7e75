// Makes a route that takes the messages which acemq-relay posts. The relay keeps the attempts, the
// delays and the dead letters, so a route only says how this call has ended.

import { Webhook } from "standardwebhooks";
import { requireWritable } from "./database.js";
import { describe, logError } from "./log.js";
import { InvalidPayload, type Message } from "./payload.js";
import { Unavailable } from "./provider.js";
import type { Route } from "./server.js";
import { setting } from "./settings.js";

const webhook = new Webhook(setting("ACEMQ_ENDPOINT_SECRET"));

/** The handler returns "in_progress" while another call has its key. */
export function endpoint(
  consumer: string,
  handle: (message: Message) => Promise<"in_progress" | void>,
): Route {
  return async (body, request) => {
    // This comes first, so that an outage fails the relay's probes too, and the messages wait.
    await requireWritable();
    let message;
    try {
      message = webhook.verify(body, request.headers as Record<string, string>) as Message;
    } catch {
      return [401, "wrong signature"];
    }
    if (message.consumer !== consumer) return [401, `this route is for the consumer ${consumer}`];

    try {
      if ((await handle(message)) !== "in_progress") return [204, ""];
      return [409, "another call holds the key", { "Retry-After": "1" }];
    } catch (error) {
      logError(`${message.key}: attempt ${message.attempt}`, error);
      // The message loses no attempt, and the relay slows down.
      if (error instanceof Unavailable) {
        return [error.status, error.message, { "Retry-After": String(error.seconds) }];
      }
      // 422 makes a dead letter at once. The text becomes its error.
      return [error instanceof InvalidPayload ? 422 : 500, describe(error)];
    }
  };
}
