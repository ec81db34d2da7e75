"""Makes a FastAPI route that takes the messages which acemq-relay posts, and handles each once."""

import json
import logging
import math
import os
from collections.abc import Awaitable, Callable
from datetime import timedelta
from decimal import Decimal
from typing import Any

from fastapi import APIRouter, Request, Response
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker
from standardwebhooks import Webhook, WebhookVerificationError

MAX_BYTES = 32 * 1024 * 1024

Message = dict[str, Any]
Handler = Callable[[AsyncSession, Message], Awaitable[None]]

logger = logging.getLogger(__name__)


class Rejected(Exception):
    """Makes a dead letter at once. Use it for a bad message, not for a business outcome."""


class Later(Exception):
    """The message comes again after the delay, and loses no attempt. Raise one of the two subclasses."""

    status: int

    def __init__(self, reason: str, delay: timedelta) -> None:
        super().__init__(reason)
        self.delay = delay


class Unavailable(Later):
    """Something that all messages need is down or busy."""

    status = 503


class Postponed(Later):
    """The cause concerns only this message."""

    status = 409


def endpoint(consumer: str, sessions: async_sessionmaker[AsyncSession], handle: Handler) -> APIRouter:
    """The handler's work in its session commits with the message's key. It must not commit by itself."""
    webhook = Webhook(os.environ["ACEMQ_ENDPOINT_SECRET"])
    router = APIRouter()

    @router.post(f"/acemq/{consumer}", include_in_schema=False)
    async def receive(request: Request) -> Response:
        try:
            return await answer(request)
        except Rejected as error:
            return refuse(422, str(error))
        except Later as error:
            seconds = max(1, math.ceil(error.delay.total_seconds()))
            return refuse(error.status, str(error), {"Retry-After": str(seconds)})
        except Exception:
            # FastAPI or an exception handler could answer 401, 404 or 422, which mean something else to the relay.
            logger.exception("could not handle a message for %s", consumer)
            return refuse(500, "see the log")

    async def answer(request: Request) -> Response:
        body = await read(request)
        if body is None:
            return refuse(413, "the message is too large")
        async with sessions.begin() as db:  # commits before the response
            # Connect first, so that a refused login fails the relay's probes too, and the messages wait.
            await db.connection()
            try:
                webhook.verify(body, dict(request.headers), json_parse=False)
            except WebhookVerificationError:
                return refuse(401, "wrong signature")
            message = json.loads(body, parse_float=Decimal)  # a float would round amounts
            if message["consumer"] != consumer:
                return refuse(401, f"this route is for the consumer {consumer}")
            key = {"key": message["key"]}
            claim = await db.scalar(text("SELECT acemq.idempotency_claim(:key)"), key)
            if claim == "in_progress":
                raise Postponed("another request holds the key", timedelta(seconds=5))
            if claim == "claimed":
                await handle(db, message)
                # This fails if the handler has swallowed an error, after which a commit would silently roll back.
                await db.execute(text("SELECT acemq.idempotency_confirm(:key)"), key)
        return Response(status_code=204)

    return router


async def read(request: Request) -> bytes | None:
    """Returns None for a body that is too large. request.body() would read any amount."""
    body = bytearray()
    async for chunk in request.stream():
        body += chunk
        if len(body) > MAX_BYTES:
            return None
    return bytes(body)


def refuse(status: int, reason: str, headers: dict[str, str] | None = None) -> Response:
    return Response(reason, status, headers, "text/plain")
