// Charges and expires orders, as acemq-relay posts their messages. Any number of workers can run
// behind a load balancer. Several messages are handled at once, so a handler must be right in any order.

import { chargeOrder } from "./charge.js";
import { endpoint } from "./endpoint.js";
import { expireOrder } from "./orders.js";
import { orderIn } from "./payload.js";
import { serve } from "./server.js";
import { integerSetting } from "./settings.js";

const MAX_BODY_BYTES = 1_000_000; // An order is small, but others may add headers to its message.

const charges = endpoint("charges", async (message) => chargeOrder(await orderIn(message), message.key));
const expiries = endpoint("expiries", async (message) => expireOrder(await orderIn(message)));

await serve(
  integerSetting("WORKER_PORT", 3001),
  MAX_BODY_BYTES,
  new Map([["/acemq/charges", charges], ["/acemq/expiries", expiries]]),
);
