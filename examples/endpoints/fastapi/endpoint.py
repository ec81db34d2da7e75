"""Makes a FastAPI route that takes the messages which acemq-relay posts, and handles each once."""

import os
from collections.abc import Awaitable, Callable
from typing import Any

from fastapi import APIRouter, HTTPException, Request, Response
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker
from standardwebhooks import Webhook, WebhookVerificationError

MAX_BYTES = 32 * 1024 * 1024

Message = dict[str, Any]
Handler = Callable[[AsyncSession, Message], Awaitable[None]]


class Rejected(HTTPException):
    """A handler raises this to make its message a dead letter at once."""

    def __init__(self, reason: str) -> None:
        super().__init__(422, reason)


def endpoint(consumer: str, sessions: async_sessionmaker[AsyncSession], handle: Handler) -> APIRouter:
    """The handler's work in its session commits with the message's key. It must not commit by itself."""
    webhook = Webhook(os.environ["ACEMQ_ENDPOINT_SECRET"])
    router = APIRouter()

    @router.post(f"/acemq/{consumer}", include_in_schema=False)
    async def receive(request: Request) -> Response:
        body = await read(request)
        async with sessions.begin() as db:  # commits before the response
            # Connect first, so that a refused login fails the relay's checks too, and the messages wait.
            await db.connection()
            try:
                message = webhook.verify(body, dict(request.headers))
            except WebhookVerificationError:
                raise HTTPException(401, "wrong signature") from None
            if message["consumer"] != consumer:
                raise HTTPException(401, f"this route is for the consumer {consumer}")
            key = {"key": message["key"]}
            claim = await db.scalar(text("SELECT acemq.idempotency_claim(:key)"), key)
            if claim == "in_progress":
                raise HTTPException(409, "another request holds the key", {"Retry-After": "5"})
            if claim == "claimed":
                await handle(db, message)
                # This fails if the handler has swallowed an error, after which a commit would silently roll back.
                await db.execute(text("SELECT acemq.idempotency_confirm(:key)"), key)
        return Response(status_code=204)

    return router


async def read(request: Request) -> bytes:
    """request.body() would read any amount."""
    body = bytearray()
    async for chunk in request.stream():
        body += chunk
        if len(body) > MAX_BYTES:
            raise HTTPException(413, "the message is too large")
    return bytes(body)
