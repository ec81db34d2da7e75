"""Keeps a copy of each sale, with SQLAlchemy and aio-pika. Change QUEUE and handle() for your own work."""

import asyncio
import logging
import os
import signal
import time
from collections.abc import Awaitable
from typing import TypeVar

import aio_pika
from aio_pika.abc import AbstractIncomingMessage
from pydantic import BaseModel
from sqlalchemy import event, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

QUEUE = "reports"
MAX_ATTEMPTS = 10
RETRY_SECONDS = 1
TIMEOUT_SECONDS = 40

T = TypeVar("T")

logger = logging.getLogger(__name__)
engine = create_async_engine(os.environ["DATABASE_URL"])
# A pooler accepts connections even while its server is away.
event.listen(engine.sync_engine, "connect", lambda connection, _: engine.dialect.do_ping(connection))
stopping = asyncio.Event()
unsubscribed = asyncio.Event()
busy = asyncio.Lock()


class SaleMessage(BaseModel):
    id: int
    total: int | None = None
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


async def limited(work: Awaitable[T]) -> T:
    """asyncio.timeout() would wait for the cleanup, such as a rollback, which can take for ever too."""
    task = asyncio.ensure_future(work)
    try:
        return await asyncio.wait_for(asyncio.shield(task), TIMEOUT_SECONDS)
    finally:
        task.cancel()


async def handle_once(db: AsyncSession, message: AbstractIncomingMessage) -> bool:
    """Commit the message's key with its work. Return False while another instance holds the key."""
    async with db:
        if message.message_id:  # without an id, a duplicate cannot be recognised
            key = {"key": f"{QUEUE}:{message.message_id}"}
            claim: str | None = await db.scalar(text("SELECT acemq.idempotency_claim(:key)"), key)
            if claim != "claimed":
                return claim == "duplicate"
            await db.execute(text("SELECT acemq.idempotency_confirm(:key)"), key)
        await handle(db, message)
        await db.commit()
    return True


def sqlstate(error: DBAPIError) -> str:
    return getattr(error.orig, "sqlstate", None) or ""


def is_outage(error: Exception) -> bool:
    """The database is unreachable, shutting down or read-only."""
    if isinstance(error, DBAPIError):
        return error.connection_invalidated or sqlstate(error).startswith(("08", "57P", "25006"))
    return isinstance(error, ConnectionError)


def is_bad_data(error: Exception) -> bool:
    """Waiting does not cure an invalid value, a violated constraint or a RAISE."""
    if isinstance(error, DBAPIError):
        return sqlstate(error).startswith(("22", "23", "P0"))
    return isinstance(error, ValueError)


async def close_connections() -> None:
    """asyncpg waits for the server to close its end."""
    await asyncio.wait([asyncio.create_task(engine.dispose())], timeout=5)


async def settle(message: AbstractIncomingMessage) -> None:
    """Retry in place, so that no later message passes. The broker takes back what is left unsettled."""
    attempts = timeouts = 0
    async with busy:
        while not stopping.is_set():
            db, deadline = AsyncSession(engine), None
            try:
                await limited(db.connection())  # any error here is an outage, whatever its class
                deadline = time.monotonic() + TIMEOUT_SECONDS
                if await limited(handle_once(db, message)):
                    await message.ack()
                    return
                logger.warning("message %s waits for another instance, which holds the key", message.message_id)
            except Exception as error:
                logger.exception("could not handle message %s", message.message_id)
                is_late = deadline is not None and time.monotonic() >= deadline
                timeouts += is_late
                await close_connections()  # after a failover they may lead to the old primary
                if deadline and (timeouts > 1 if is_late else not is_outage(error)):  # the first may be a failover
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
    broker = await aio_pika.connect(os.environ["AMQP_URL"], timeout=TIMEOUT_SECONDS)
    async with broker, broker.channel() as channel:
        await channel.set_qos(prefetch_count=1)
        # aio-pika raises nothing when the broker ends a subscription.
        underlay = await channel.get_underlay_channel()
        underlay.on_consumer_cancel_callbacks.add(on_unsubscribed)
        channel.close_callbacks.add(on_unsubscribed)
        queue = await channel.get_queue(QUEUE)
        await queue.consume(settle)
        await stopping.wait()
        async with busy:  # waits for the current message
            await close_connections()
        if unsubscribed.is_set():
            raise ConnectionError("the subscription has ended")


if __name__ == "__main__":
    asyncio.run(main())
