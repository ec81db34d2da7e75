// POST /orders places an order. The client chooses the id, so it can safely repeat a request.

import { createServer, type IncomingMessage } from "node:http";
import { buffer } from "node:stream/consumers";
import { db } from "./database.js";
import { logError } from "./log.js";
import { placeOrder } from "./orders.js";
import { InvalidPayload, parseOrder } from "./payload.js";
import { integerSetting } from "./settings.js";
import { stopping, untilStopping } from "./shutdown.js";

const MAX_BODY_BYTES = 10_000;

async function answer(request: IncomingMessage): Promise<[status: number, text: string]> {
  if (request.method !== "POST" || request.url !== "/orders") return [404, "not found"];

  const length = request.headers["content-length"];
  if (!length) return [411, "Content-Length is required"];
  if (Number(length) > MAX_BODY_BYTES) return [413, "order is too large"];

  try {
    const result = await placeOrder(await parseOrder(await buffer(request)));
    if (result === "conflicting") return [409, "a different order has this id"];
    return result === "placed" ? [201, "placed"] : [200, "placed already"];
  } catch (error) {
    if (error instanceof InvalidPayload) return [400, error.message];
    logError("could not place an order", error);
    return [500, "could not place the order"];
  }
}

const port = integerSetting("PORT", 3000);

const server = createServer((request, response) => {
  void answer(request).then(([status, text]) => {
    if (stopping.aborted) response.setHeader("Connection", "close");
    response.writeHead(status, { "Content-Type": "text/plain" }).end(`${text}\n`);
  });
}).listen(port, "127.0.0.1", () => console.log(`ready on port ${port}`));

await untilStopping();
server.close(() => void db.destroy());
