// The states of an order: placed, and then either expired, or charging and then paid or declined.
// The row decides between expiry and charge, because their messages can arrive in either order.

import { sql, type Transaction } from "kysely";
import { db, type Tables } from "./database.js";
import { type Order, ORDER_VERSION } from "./payload.js";
import { setting } from "./settings.js";

const expiresAfter = setting("ORDER_EXPIRES_AFTER", "15 min");

// An order's deadline never changes. If yours can, schedule each new deadline with a new id,
// whether or not the old message can still be cancelled.
function expiryId(order: Order): string {
  return `overdue-${order.id}`;
}

/** Commits the order together with its event and its expiry, unless its id is taken. */
export async function placeOrder(order: Order): Promise<"placed" | "repeated" | "conflicting"> {
  return db.transaction().execute(async (tx) => {
    const inserted = await tx
      .insertInto("orders")
      .values({ ...order, expires_at: sql`now() + ${expiresAfter}::interval` })
      .onConflict((conflict) => conflict.column("id").doNothing())
      .returning("id")
      .executeTakeFirst();
    if (!inserted) {
      const { customer, cents } = await tx
        .selectFrom("orders")
        .select(["customer", "cents"])
        .where("id", "=", order.id)
        .executeTakeFirstOrThrow();
      return customer === order.customer && cents === order.cents ? "repeated" : "conflicting";
    }

    const payload = JSON.stringify(order);
    // Every message about the order needs this key, or it could overtake the first.
    const key = `order-${order.id}`;
    await sql`
      SELECT acemq.outbox_add('orders', 'order.placed', ${payload}::text::jsonb,
                              version => ${ORDER_VERSION}, correlation_id => ${order.id},
                              message_id => ${`placed-${order.id}`}, ordering_key => ${key})
    `.execute(tx);
    await sql`
      SELECT acemq.schedule_at(expires_at, 'orders', 'order.overdue', ${payload}::text::jsonb,
                               version => ${ORDER_VERSION}, correlation_id => ${order.id},
                               message_id => ${expiryId(order)}, ordering_key => ${key})
      FROM orders WHERE id = ${order.id}
    `.execute(tx);
    return "placed";
  });
}

/** An order that is charging must not expire, because the provider may have taken the money. */
export async function expireOrder(order: Order): Promise<void> {
  await db
    .updateTable("orders")
    .set({ status: "expired" })
    .where("id", "=", order.id)
    .where("status", "=", "placed")
    .where("expires_at", "<=", sql<Date>`now()`)
    .execute();
}

/** An order that has expired or is settled is not due. One that was charging may have been charged. */
export async function beginCharging(order: Order): Promise<{ isDue: boolean; isFirst: boolean }> {
  const { status, before } = await db
    .updateTable("orders")
    .set({
      status: sql`CASE WHEN status <> 'placed' THEN status
                       WHEN expires_at <= now() THEN 'expired'
                       ELSE 'charging' END`,
    })
    .where("id", "=", order.id)
    .where("customer", "=", order.customer)
    .where("cents", "=", order.cents)
    .returning(["status", sql`(SELECT status FROM orders WHERE id = ${order.id})`.as("before")])
    .executeTakeFirstOrThrow(() => new Error(`order ${order.id} is unknown or differs from its row`));
  return { isDue: status === "charging", isFirst: before === "placed" };
}

/** Undoes beginCharging(), during which the order's expiry may have been ignored. */
export async function reopenOrder(tx: Transaction<Tables>, order: Order): Promise<void> {
  const status = sql<"placed">`CASE WHEN expires_at <= now() THEN 'expired' ELSE 'placed' END`;
  await tx.updateTable("orders").set({ status }).where("id", "=", order.id).execute();
}

export async function settleOrder(
  tx: Transaction<Tables>,
  order: Order,
  status: "paid" | "declined",
): Promise<void> {
  await tx.updateTable("orders").set({ status }).where("id", "=", order.id).execute();
  // If it is too late to cancel the expiry, expireOrder() ignores it.
  await sql`SELECT acemq.outbox_cancel(${expiryId(order)})`.execute(tx);
}
