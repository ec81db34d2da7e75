"""Keeps a copy of each sale, with SQLAlchemy and aio-pika. Change QUEUE and handle() for your own work."""

import asyncio
import logging
import os
import signal

import aio_pika
from aio_pika.abc import AbstractIncomingMessage
from pydantic import BaseModel
from sqlalchemy import text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

QUEUE = "reports"
MAX_ATTEMPTS = 10
RETRY_SECONDS = 1

logger = logging.getLogger(__name__)
engine = create_async_engine(os.environ["DATABASE_URL"])
stopping = asyncio.Event()
unsubscribed = asyncio.Event()
busy = asyncio.Lock()


class SaleMessage(BaseModel):
    id: int
    total: int
    revision: int


async def handle(db: AsyncSession, message: AbstractIncomingMessage) -> None:
    kind, version = message.headers.get("x-acemq-type"), message.headers.get("x-acemq-version")
    if kind not in ("order.placed", "order.changed", "order.deleted") or version != 1:
        raise ValueError(f"unknown message: {kind!r}, version {version!r}")
    sale = SaleMessage.model_validate_json(message.body)
    await db.execute(text("""
        INSERT INTO sale_copies (id, total, revision, deleted) VALUES (:id, :total, :revision, :deleted)
        ON CONFLICT (id) DO UPDATE
        SET total = excluded.total, revision = excluded.revision, deleted = excluded.deleted
        WHERE sale_copies.revision < excluded.revision
    """), {**sale.model_dump(), "deleted": kind == "order.deleted"})
    await db.execute(
        text("SELECT acemq.outbox_add('', 'receipts', :body, ordering_key => :key, correlation_id => :correlation)"),
        {"body": sale.model_dump_json(include={"id", "revision"}), "key": f"sale-{sale.id}",
         "correlation": message.headers.get("x-acemq-correlation")})


class Unreachable(Exception):
    """No connection could be opened. The drivers raise errors of many classes for that."""


async def handle_once(message: AbstractIncomingMessage) -> bool:
    """Commit the message's key with its work. Return False while another instance holds the key."""
    async with AsyncSession(engine) as db, db.begin():
        try:
            await db.connection()
        except Exception as error:
            raise Unreachable from error
        if message.message_id:  # without an id, a duplicate cannot be recognised
            key = {"key": f"{QUEUE}:{message.message_id}"}
            claim: str | None = await db.scalar(text("SELECT acemq.idempotency_claim(:key)"), key)
            if claim != "claimed":
                return claim == "duplicate"
            await db.execute(text("SELECT acemq.idempotency_confirm(:key)"), key)
        await handle(db, message)
    return True


def sqlstate(error: DBAPIError) -> str:
    return getattr(error.orig, "sqlstate", None) or ""


def is_outage(error: Exception) -> bool:
    """The database is unreachable, shutting down or read-only."""
    if isinstance(error, DBAPIError):
        return error.connection_invalidated or sqlstate(error).startswith(("08", "57P", "25006"))
    return isinstance(error, (Unreachable, ConnectionError))


def is_bad_data(error: Exception) -> bool:
    """Waiting does not cure an invalid value, a violated constraint or a RAISE."""
    if isinstance(error, DBAPIError):
        return sqlstate(error).startswith(("22", "23", "P0"))
    return isinstance(error, ValueError)


async def settle(message: AbstractIncomingMessage) -> None:
    """Retry in place, so that no later message passes. The broker takes back what is left unsettled."""
    attempts = 0
    async with busy:
        while not stopping.is_set():
            try:
                if await handle_once(message):
                    await message.ack()
                    return
            except Exception as error:
                logger.exception("could not handle message %s", message.message_id)
                await engine.dispose()  # after a failover its connections may lead to the old primary
                if not is_outage(error):
                    attempts += 1
                    if is_bad_data(error) or attempts == MAX_ATTEMPTS:
                        await message.reject(requeue=False)
                        return
            await asyncio.sleep(RETRY_SECONDS)


def on_unsubscribed(*_: object) -> None:
    unsubscribed.set()
    stopping.set()


async def main() -> None:
    for number in signal.SIGTERM, signal.SIGINT:
        asyncio.get_running_loop().add_signal_handler(number, stopping.set)
    async with await aio_pika.connect(os.environ["AMQP_URL"]) as broker, broker.channel() as channel:
        await channel.set_qos(prefetch_count=1)
        # aio-pika raises nothing when the broker ends a subscription.
        underlay = await channel.get_underlay_channel()
        underlay.on_consumer_cancel_callbacks.add(on_unsubscribed)
        channel.close_callbacks.add(on_unsubscribed)
        queue = await channel.get_queue(QUEUE)
        await queue.consume(settle)
        await stopping.wait()
        async with busy:  # waits for the current message
            await engine.dispose()
        if unsubscribed.is_set():
            raise ConnectionError("the subscription has ended")


if __name__ == "__main__":
    asyncio.run(main())
