// Charges and expires orders. Any number of workers can run at once.

import amqp from "amqplib";
import { chargeOrder } from "./charge.js";
import { consume, fail } from "./consume.js";
import { expireOrder } from "./orders.js";
import { parseOrder } from "./payload.js";
import { setting } from "./settings.js";

const broker = await amqp.connect(setting("AMQP_URL"));
broker.on("error", fail);

await consume(broker, "expiries", (body) => expireOrder(parseOrder(body)));
await consume(broker, "charges", (body) => chargeOrder(parseOrder(body)));
console.log("ready for messages");
