"""Makes a Django view that takes the messages which acemq-relay posts, and handles each once."""

import json
import logging
import math
import os
from collections.abc import Callable
from datetime import timedelta
from decimal import Decimal
from typing import Any

from django.db import connection, transaction
from django.http import HttpRequest, HttpResponse
from django.views.decorators.csrf import csrf_exempt
from standardwebhooks import Webhook, WebhookVerificationError

MAX_BYTES = 32 * 1024 * 1024

Message = dict[str, Any]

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


def endpoint(consumer: str, handle: Callable[[Message], None]) -> Callable[[HttpRequest], HttpResponse]:
    """The handler's work in the database "default" commits with the message's key."""
    webhook = Webhook(os.environ["ACEMQ_ENDPOINT_SECRET"])

    def view(request: HttpRequest) -> HttpResponse:
        try:
            return answer(request)
        except Rejected as error:
            return refuse(422, str(error))
        except Later as error:
            seconds = max(1, math.ceil(error.delay.total_seconds()))
            return refuse(error.status, str(error), {"Retry-After": str(seconds)})
        except Exception:
            # Django or a middleware could answer 401, 404 or 422, which mean something else to the relay.
            logger.exception("could not handle a message for %s", consumer)
            return refuse(500, "see the log")

    def answer(request: HttpRequest) -> HttpResponse:
        body = request.read(MAX_BYTES + 1)  # request.body refuses more than 2.5 MB
        if len(body) > MAX_BYTES:
            return refuse(413, "the message is too large")
        # Connect first, so that a refused login fails the relay's probes too, and the messages wait.
        connection.ensure_connection()
        try:
            webhook.verify(body, dict(request.headers), json_parse=False)
        except WebhookVerificationError:
            return refuse(401, "wrong signature")
        message = json.loads(body, parse_float=Decimal)  # a float would round amounts
        if message["consumer"] != consumer:
            return refuse(401, f"this route is for the consumer {consumer}")
        handle_once(message, handle)
        return HttpResponse(status=204)

    setattr(view, "login_required", False)  # as @login_not_required does, from Django 5.1
    return csrf_exempt(view)


def handle_once(message: Message, handle: Callable[[Message], None]) -> None:
    with transaction.atomic(), connection.cursor() as cursor:
        cursor.execute("SELECT acemq.idempotency_claim(%s)", [message["key"]])
        claim: str = cursor.fetchone()[0]
        if claim == "in_progress":
            raise Postponed("another request holds the key", timedelta(seconds=5))
        if claim == "claimed":
            handle(message)
            # This fails if the handler has swallowed an error, after which a commit would silently roll back.
            cursor.execute("SELECT acemq.idempotency_confirm(%s)", [message["key"]])


def refuse(status: int, text: str, headers: dict[str, str] | None = None) -> HttpResponse:
    return HttpResponse(text, "text/plain; charset=utf-8", status, headers=headers)
