// An HTTP server that answers the requests under way before it stops.

import { createServer, type IncomingMessage } from "node:http";
import { buffer } from "node:stream/consumers";
import { db } from "./database.js";
import { logError } from "./log.js";
import { stopping, untilStopping } from "./shutdown.js";

export type Answer = [status: number, text: string, headers?: Record<string, string>];

export type Route = (body: Buffer, request: IncomingMessage) => Promise<Answer>;

/** Serves POST requests to these paths, until SIGTERM. */
export async function serve(
  port: number,
  maxBodyBytes: number,
  routes: Map<string, Route>,
): Promise<void> {
  async function answer(request: IncomingMessage): Promise<Answer> {
    const route = routes.get(request.url ?? "");
    if (request.method !== "POST" || !route) return [404, "not found"];

    const length = request.headers["content-length"];
    if (!length) return [411, "Content-Length is required"];
    if (Number(length) > maxBodyBytes) return [413, "the body is too large"];

    try {
      return await route(await buffer(request), request);
    } catch (error) {
      logError(`could not answer ${request.url}`, error);
      return [500, "could not answer the request"];
    }
  }

  const server = createServer((request, response) => {
    void answer(request).then(([status, text, headers]) => {
      if (stopping.aborted) response.setHeader("Connection", "close");
      response.writeHead(status, { "Content-Type": "text/plain", ...headers }).end(`${text}\n`);
    });
  }).listen(port, "127.0.0.1", () => console.log(`ready on port ${port}`));

  await untilStopping();
  server.close(() => void db.destroy());
}
