// The payment provider. It must answer a repeated key with its first result, and not charge again.

import type { Order } from "./payload.js";
import { integerSetting, setting } from "./settings.js";

const url = new URL(setting("PROVIDER_URL"));

export const providerTimeoutMs = integerSetting("PROVIDER_TIMEOUT_MS", 10_000);

// These say that the request itself is wrong. Others can pass, as 401, 403 and 429 do, or leave the
// result open, as 408 and 409 do.
const PERMANENT = [400, 404, 405, 406, 410, 411, 413, 414, 415, 422, 431, 451];

// With the consumer's give_up_after, this keeps all calls for an order within a day.
const MAX_WAIT_SECONDS = 3600;

/** This call has charged nothing, and another would be refused too. */
export class Refusal extends Error {}

/** The provider is busy or down, and asks for another call after this delay. */
export class Unavailable extends Error {
  constructor(
    reason: string,
    readonly status: 429 | 503,
    readonly seconds: number,
  ) {
    super(reason);
  }
}

/** Retry-After can be a number of seconds, a date, or missing. */
function secondsToWait(response: Response): number {
  const header = response.headers.get("Retry-After") ?? "";
  const seconds = /^\d+$/.test(header) ? Number(header) : (Date.parse(header) - Date.now()) / 1000;
  return seconds > 0 ? Math.min(Math.ceil(seconds), MAX_WAIT_SECONDS) : 1;
}

/** After any other error than a Refusal, the customer may or may not have been charged. */
export async function requestCharge(key: string, order: Order): Promise<"paid" | "declined"> {
  const response = await fetch(url, {
    method: "POST",
    headers: { "Content-Type": "application/json", "Idempotency-Key": key },
    body: JSON.stringify({ customer: order.customer, cents: order.cents }),
    redirect: "error",
    signal: AbortSignal.timeout(providerTimeoutMs),
  });
  const text = await response.text();
  // Providers also answer 200 for a charge that is pending or has failed.
  if (response.ok && (JSON.parse(text) as { paid?: unknown }).paid === true) return "paid";
  if (response.status === 402) return "declined";
  const answer = `the provider answered ${response.status}: ${text}`;
  if (response.status === 429 || response.status === 503) {
    throw new Unavailable(answer, response.status, secondsToWait(response));
  }
  throw PERMANENT.includes(response.status) ? new Refusal(answer) : new Error(answer);
}
