"""Keeps a copy of each sale, with Django and pika. Change QUEUE and handle() for your own work."""

import json
import logging
import math
import os
import signal
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import pika
from django.core.exceptions import ValidationError
from django.core.management.base import BaseCommand, CommandError
from django.db import InterfaceError, OperationalError, connection, connections, transaction
from pika.adapters.blocking_connection import BlockingChannel
from pika.spec import Basic, BasicProperties

QUEUE = "reports"
MAX_ATTEMPTS = 10
RETRY_SECONDS = 1
TIMEOUT_SECONDS = 40

logger = logging.getLogger(__name__)


def handle(properties: BasicProperties, body: bytes) -> None:
    headers: dict[str, Any] = dict(properties.headers or {})
    kind, version = headers.get("x-acemq-type"), headers.get("x-acemq-version")
    if kind not in ("order.placed", "order.changed", "order.deleted") or version != 1:
        raise ValueError(f"unknown message: {kind}, version {version}")
    match json.loads(body):
        case {"id": int(sale_id), "revision": int(revision), **rest} if isinstance(
                total := rest.get("total"), int | None):
            receipt = json.dumps({"id": sale_id, "revision": revision})
        case _:
            raise ValueError("the body is not a sale")
    with connection.cursor() as cursor:
        cursor.execute("""
            INSERT INTO sale_copies (id, total, revision, deleted) VALUES (%s, %s, %s, %s)
            ON CONFLICT (id) DO UPDATE
            SET total = excluded.total, revision = excluded.revision, deleted = excluded.deleted
            WHERE sale_copies.revision < excluded.revision
        """, [sale_id, total, revision, kind == "order.deleted"])
        cursor.execute("SELECT acemq.outbox_add('', 'receipts', %s, ordering_key => %s, correlation_id => %s)",
                       [receipt, f"sale-{sale_id}", headers.get("x-acemq-correlation")])


@contextmanager
def time_limit() -> Iterator[None]:
    """The drivers would wait for ever, so another thread cuts their connection."""
    db, ended = connections["default"], threading.Event()

    def watch() -> None:
        while not ended.wait(TIMEOUT_SECONDS):
            logger.error("the database or the handler has timed out")
            with suppress(Exception), socket.fromfd(db.connection.fileno(), socket.AF_INET, socket.SOCK_STREAM) as link:
                link.shutdown(socket.SHUT_RDWR)

    threading.Thread(target=watch).start()
    try:
        yield
    finally:
        ended.set()


@time_limit()
def handle_once(properties: BasicProperties, body: bytes) -> bool:
    """Commit the message's key with its work. Return False while another instance holds the key."""
    with transaction.atomic(), connection.cursor() as cursor:
        if properties.message_id:  # without an id, a duplicate cannot be recognised
            key = f"{QUEUE}:{properties.message_id!s}"
            cursor.execute("SELECT acemq.idempotency_claim(%s)", [key])
            claim: str = cursor.fetchone()[0]
            if claim != "claimed":
                return claim == "duplicate"
            cursor.execute("SELECT acemq.idempotency_confirm(%s)", [key])
        handle(properties, body)
    return True


def sqlstate(error: Exception) -> str:
    """psycopg 3 and psycopg2 have different names for it."""
    return getattr(error.__cause__, "sqlstate", None) or getattr(error.__cause__, "pgcode", None) or ""


def is_outage(error: Exception) -> bool:
    """The database is unreachable, shutting down or read-only."""
    if state := sqlstate(error):
        return state.startswith(("08", "57P", "25006"))
    return isinstance(error, (OperationalError, InterfaceError))


def is_bad_data(error: Exception) -> bool:
    """Waiting does not cure an invalid value, a violated constraint or a RAISE."""
    return isinstance(error, (ValueError, ValidationError)) or sqlstate(error).startswith(("22", "23", "P0"))


class Command(BaseCommand):
    help = f"Consumes the queue {QUEUE} until SIGTERM."
    stopping = False

    def handle(self, *args: Any, **options: Any) -> None:
        signal.signal(signal.SIGTERM, self.stop)
        signal.signal(signal.SIGINT, self.stop)
        connection.settings_dict["OPTIONS"].setdefault("connect_timeout", 5)
        # pika sends no heartbeat during a transaction. If you raise TIMEOUT_SECONDS, raise ?heartbeat= in the URL.
        broker = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"]))
        channel = broker.channel()
        channel.basic_qos(prefetch_count=1)
        channel.basic_consume(QUEUE, self.settle)
        while not self.stopping:
            if not (channel.is_open and channel.consumer_tags):
                raise CommandError("the subscription has ended")
            broker.process_data_events(time_limit=1)
        # close() would reject the next message, which can move it to the end of the queue.
        # So exit without it, once a reply shows that the broker has the last acknowledgement.
        channel.queue_declare(QUEUE, passive=True)

    def stop(self, *_: object) -> None:
        self.stopping = True

    def settle(self, channel: BlockingChannel, method: Basic.Deliver, properties: BasicProperties, body: bytes) -> None:
        """Retry in place, so that no later message passes. The broker takes back what is left unsettled."""
        assert method.delivery_tag is not None
        attempts = timeouts = 0
        while channel.is_open and not self.stopping:
            deadline = math.inf
            try:
                if timeouts:  # a pooler accepts connections even while its server is away
                    with time_limit(), connection.cursor() as cursor:
                        cursor.execute("SELECT 1")
                deadline = time.monotonic() + TIMEOUT_SECONDS
                if handle_once(properties, body):
                    channel.basic_ack(method.delivery_tag)
                    return
                logger.warning("message %s waits for another instance, which holds the key", properties.message_id)
            except Exception as error:
                logger.exception("could not handle message %s", properties.message_id)
                connection.close()  # after a failover it may lead to the old primary
                is_late = time.monotonic() >= deadline
                timeouts += is_late
                if not is_outage(error) or (is_late and timeouts > 1):  # the first timeout may be a failover
                    attempts += 1
                    if is_bad_data(error) or attempts == MAX_ATTEMPTS:
                        channel.basic_reject(method.delivery_tag, requeue=False)
                        return
            channel.connection.sleep(RETRY_SECONDS)
