// Reads a queue with bounded retries. A message is acknowledged only when its work has committed,
// or when the broker has confirmed its dead letter, so the process may end at any moment.
// Several messages are handled at once, so a handler must be right in any order.

import { setTimeout } from "node:timers/promises";
import type { ChannelModel, ConfirmChannel, Message } from "amqplib";
import { isOutage } from "./database.js";
import { describe, logError } from "./log.js";
import { InvalidPayload } from "./payload.js";
import { integerSetting } from "./settings.js";
import { stopping } from "./shutdown.js";

type Handler = (message: Message) => Promise<void>;

interface Consumer {
  /** Waits for the attempts that are under way, and leaves the other messages to the next worker. */
  finish(): Promise<void>;
}

const PREFETCH = 10;
const MAX_ERROR_LENGTH = 500; // All headers must fit into one frame.

// The delays double from 1 s to 30 s, and add up to 10 minutes. With the attempts themselves, they
// must take less than the broker's consumer_timeout, 30 minutes by default.
const maxAttempts = integerSetting("MAX_ATTEMPTS", 25);
const firstDelayMs = integerSetting("RETRY_DELAY_MS", 1000);
const maxDelayMs = 30 * firstDelayMs;

/** Ends the process, whose messages the broker then requeues. A supervisor must restart it. */
export function fail(reason: unknown): never {
  logError("exiting", reason);
  process.exit(1);
}

/** The message waits here, because each requeue would count toward the queue's delivery limit. */
async function handleWithRetries(message: Message, handler: Handler): Promise<void> {
  let attempt = 1;
  for (let delayMs = firstDelayMs; ; delayMs = Math.min(2 * delayMs, maxDelayMs)) {
    try {
      return await handler(message);
    } catch (error) {
      logError(`${message.properties.messageId}: attempt ${attempt}`, error);
      if (error instanceof InvalidPayload) throw error;
      // An outage of the database is not the message's fault, so it costs no attempt.
      if (!(await isOutage(error))) attempt++;
      if (attempt > maxAttempts) throw error;
    }
    await setTimeout(delayMs, undefined, { signal: stopping });
  }
}

/** Publishes a copy with the same id and body, because a rejected message cannot carry an error. */
async function deadLetter(
  channel: ConfirmChannel,
  queue: string,
  message: Message,
  error: unknown,
): Promise<void> {
  const { exchange, routingKey } = message.fields;
  // A message that was sent again through the default exchange already records its first route.
  const isRecorded = !exchange && message.properties.headers?.["x-acemq-original-routing-key"] !== undefined;
  const firstRoute = isRecorded
    ? {}
    : { "x-acemq-original-exchange": exchange, "x-acemq-original-routing-key": routingKey };

  // The broker would act again on the fields that are unset here.
  channel.sendToQueue(`${queue}.dlq`, message.content, {
    ...message.properties,
    expiration: undefined,
    userId: undefined,
    headers: {
      ...message.properties.headers,
      ...firstRoute,
      CC: undefined,
      "x-delivery-count": undefined,
      "x-acemq-error": describe(error).slice(0, MAX_ERROR_LENGTH),
    },
    persistent: true,
    mandatory: true,
  });
  await channel.waitForConfirms();
}

export async function consume(
  broker: ChannelModel,
  queue: string,
  handler: Handler,
): Promise<Consumer> {
  const channel = await broker.createConfirmChannel();
  const onClose = (): never => fail(`the channel of ${queue} was closed`);
  channel.on("error", fail);
  channel.on("close", onClose);
  // A return arrives before its confirm, so the original stays in its queue.
  channel.on("return", () => fail(`the queue ${queue}.dlq does not exist`));

  // The broker requeues a message that is still unacknowledged when the channel closes.
  async function handle(message: Message): Promise<void> {
    if (stopping.aborted) return;
    try {
      await handleWithRetries(message, handler);
    } catch (error) {
      if (stopping.aborted) return;
      await deadLetter(channel, queue, message, error);
    }
    channel.ack(message);
  }

  const underWay = new Set<Promise<unknown>>();
  await channel.prefetch(PREFETCH);
  const { consumerTag } = await channel.consume(queue, (message) => {
    if (!message) fail(`the broker cancelled the consumer of ${queue}`);
    const work: Promise<unknown> = handle(message).then(() => underWay.delete(work), fail);
    underWay.add(work);
  });

  return {
    async finish(): Promise<void> {
      await channel.cancel(consumerTag);
      await Promise.all(underWay);
      channel.off("close", onClose);
      await channel.close();
    },
  };
}
