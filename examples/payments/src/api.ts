// POST /orders places an order. The client chooses the id, so it can safely repeat a request.

import { placeOrder } from "./orders.js";
import { InvalidPayload, parseOrder } from "./payload.js";
import { type Answer, serve } from "./server.js";
import { integerSetting } from "./settings.js";

const MAX_BODY_BYTES = 10_000;

async function postOrder(body: Buffer): Promise<Answer> {
  try {
    const result = await placeOrder(await parseOrder(body.toString()));
    if (result === "conflicting") return [409, "a different order has this id"];
    return result === "placed" ? [201, "placed"] : [200, "placed already"];
  } catch (error) {
    if (error instanceof InvalidPayload) return [400, error.message];
    throw error;
  }
}

await serve(integerSetting("PORT", 3000), MAX_BODY_BYTES, new Map([["/orders", postOrder]]));
