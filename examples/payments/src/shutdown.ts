// SIGTERM and SIGINT ask the process to finish the work that it has begun, and then to exit.

import { once } from "node:events";
import { integerSetting } from "./settings.js";

const stopTimeoutMs = integerSetting("STOP_TIMEOUT_MS", 25_000);

const controller = new AbortController();

export const stopping = controller.signal;

for (const signal of ["SIGTERM", "SIGINT"]) process.on(signal, () => controller.abort());

export async function untilStopping(): Promise<void> {
  if (!stopping.aborted) await once(stopping, "abort");
  console.log("stopping");
  setTimeout(() => {
    console.error("exiting: a client or a server has not answered in time");
    process.exit(1);
  }, stopTimeoutMs).unref();
}
