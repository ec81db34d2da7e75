// Charges and expires orders. Any number of workers can run at once.

import amqp from "amqplib";
import { chargeOrder } from "./charge.js";
import { consume, fail } from "./consume.js";
import { db } from "./database.js";
import { expireOrder } from "./orders.js";
import { orderIn } from "./payload.js";
import { setting } from "./settings.js";
import { untilStopping } from "./shutdown.js";

const broker = await amqp.connect(setting("AMQP_URL"), { timeout: 10_000 });
broker.on("error", fail);
broker.on("blocked", (reason) => console.error(`dead letters wait for the broker: ${reason}`));

const consumers = [
  await consume(broker, "expiries", async (message) => expireOrder(await orderIn(message))),
  await consume(broker, "charges", async (message) => chargeOrder(await orderIn(message))),
];
console.log("ready for messages");

await untilStopping();
await Promise.all(consumers.map((consumer) => consumer.finish()));
await broker.close();
await db.destroy();
