// POST /orders places an order. The client chooses the id, so it can safely repeat a request.

import { createServer, type IncomingMessage } from "node:http";
import { buffer } from "node:stream/consumers";
import { placeOrder } from "./orders.js";
import { InvalidPayload, parseOrder } from "./payload.js";
import { integerSetting } from "./settings.js";

const MAX_BODY_BYTES = 10_000;

async function answer(request: IncomingMessage): Promise<[status: number, text: string]> {
  if (request.method !== "POST" || request.url !== "/orders") return [404, "not found"];

  const length = request.headers["content-length"];
  if (!length) return [411, "Content-Length is required"];
  if (Number(length) > MAX_BODY_BYTES) return [413, "order is too large"];

  try {
    const placed = await placeOrder(parseOrder(await buffer(request)));
    return placed ? [201, "placed"] : [409, "order exists already"];
  } catch (error) {
    if (error instanceof InvalidPayload) return [400, error.message];
    console.error(error);
    return [500, "could not place the order"];
  }
}

const port = integerSetting("PORT", 3000);

createServer((request, response) => {
  void answer(request).then(([status, text]) => {
    response.writeHead(status, { "Content-Type": "text/plain" }).end(`${text}\n`);
  });
}).listen(port, "127.0.0.1", () => console.log(`ready on port ${port}`));
