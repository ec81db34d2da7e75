// Reads a queue with bounded retries. A message is acknowledged only when its work has committed,
// or when the broker has confirmed its dead letter, so the process may end at any moment.

import { setTimeout } from "node:timers/promises";
import type { ChannelModel, ConfirmChannel, Message } from "amqplib";
import { InvalidPayload } from "./payload.js";
import { integerSetting } from "./settings.js";

type Handler = (body: Buffer) => Promise<void>;

const PREFETCH = 10;
const MAX_ERROR_LENGTH = 500; // All headers must fit into one frame.

// Together the attempts must take less than the broker's consumer_timeout, 30 minutes by default.
const maxAttempts = integerSetting("MAX_ATTEMPTS", 6);
const retryDelayMs = integerSetting("RETRY_DELAY_MS", 1000);

/** Ends the process, whose messages the broker then requeues. A supervisor must restart it. */
export function fail(reason: unknown): never {
  console.error(reason);
  process.exit(1);
}

function describe(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  if (error instanceof AggregateError) return error.errors.map(describe).join(", ");
  return error.cause ? `${error.message}: ${describe(error.cause)}` : error.message;
}

/** The message waits here, because each requeue would count toward the queue's delivery limit. */
async function handleWithRetries(message: Message, handler: Handler): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await handler(message.content);
    } catch (error) {
      console.error(`${message.properties.messageId}: attempt ${attempt}: ${describe(error)}`);
      if (error instanceof InvalidPayload || attempt === maxAttempts) throw error;
    }
    await setTimeout(retryDelayMs * 2 ** (attempt - 1));
  }
}

/** Publishes a copy with the same id and body, because a rejected message cannot carry an error. */
async function deadLetter(
  channel: ConfirmChannel,
  queue: string,
  message: Message,
  error: unknown,
): Promise<void> {
  // The broker would act again on the fields that are unset here.
  channel.sendToQueue(`${queue}.dlq`, message.content, {
    ...message.properties,
    expiration: undefined,
    userId: undefined,
    headers: {
      ...message.properties.headers,
      CC: undefined,
      "x-delivery-count": undefined,
      "x-acemq-error": describe(error).slice(0, MAX_ERROR_LENGTH),
    },
    persistent: true,
    mandatory: true,
  });
  await channel.waitForConfirms();
}

export async function consume(broker: ChannelModel, queue: string, handler: Handler): Promise<void> {
  const channel = await broker.createConfirmChannel();
  channel.on("error", fail);
  channel.on("close", () => fail(`the channel of ${queue} was closed`));
  // A return arrives before its confirm, so the original stays in its queue.
  channel.on("return", () => fail(`the queue ${queue}.dlq does not exist`));

  await channel.prefetch(PREFETCH);
  await channel.consume(queue, (message) => {
    if (!message) fail(`the broker cancelled the consumer of ${queue}`);
    handleWithRetries(message, handler)
      .catch((error: unknown) => deadLetter(channel, queue, message, error))
      .then(() => channel.ack(message))
      .catch(fail);
  });
}
