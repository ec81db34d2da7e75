"""The application of endpoints.py: endpoint_route.py DESCRIPTOR COUNT [DATABASE_HOST PORT NAME]

It answers one request after the other on the listening socket, and prints the rate of COUNT messages, without the first
tenth.  Without a database its route is empty, or sleeps for ROUTE_SECONDS.  With one, a Django view claims a key,
writes a row, adds a message and confirms the key.
"""

import asyncio
import io
import os
import re
import socket
import sys
import time
import uuid
from collections.abc import Callable
from typing import Any

HEAD = re.compile(rb"content-length: *(\d+).*?\r\n\r\n", re.I | re.S)
ACCEPTED = b"HTTP/1.1 204 No Content\r\n\r\n"
REFUSED = b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n"

urlpatterns: list[Any] = []


def django_route(host: str, port: str, name: str) -> Callable[[bytes], None]:
    from django.conf import settings
    from django.core.wsgi import get_wsgi_application
    from django.db import connection, transaction
    from django.http import HttpRequest, HttpResponse
    from django.urls import path

    def view(request: HttpRequest) -> HttpResponse:
        key = str(uuid.uuid4())  # the bridge sends none
        with transaction.atomic(), connection.cursor() as cursor:
            cursor.execute("SELECT acemq.idempotency_claim(%s)", [key])
            cursor.execute("INSERT INTO received VALUES (%s, %s)", [key, len(request.body)])
            cursor.execute("SELECT acemq.outbox_add('', 'receipts', '{}')")
            cursor.execute("SELECT acemq.idempotency_confirm(%s)", [key])
        return HttpResponse(status=204)

    database = {"ENGINE": "django.db.backends.postgresql", "HOST": host, "PORT": port, "NAME": name, "USER": "postgres",
                "CONN_MAX_AGE": None}
    settings.configure(DATABASES={"default": database}, ROOT_URLCONF=__name__, DEBUG_PROPAGATE_EXCEPTIONS=True)
    urlpatterns.append(path("", view))
    application = get_wsgi_application()

    def call(body: bytes) -> None:
        request = {"REQUEST_METHOD": "POST", "CONTENT_LENGTH": str(len(body)), "wsgi.input": io.BytesIO(body)}
        application(request, lambda status, headers: None).close()

    return call


def idle_route(seconds: float) -> Callable[[bytes], None]:
    return (lambda body: time.sleep(seconds)) if seconds else lambda body: None


async def serve(listener: socket.socket, count: int, route: Callable[[bytes], None]) -> None:
    times: list[float] = []

    class Connection(asyncio.Protocol):
        def connection_made(self, transport: Any) -> None:
            self.transport, self.received = transport, b""

        def data_received(self, data: bytes) -> None:
            self.received += data
            head = HEAD.search(self.received)
            if head is None or len(self.received) < head.end() + int(head[1]):
                return
            body, self.received = self.received[head.end():], b""
            if b"acemq.check" in body:
                self.transport.write(REFUSED)
                return
            route(body)
            self.transport.write(ACCEPTED)
            times.append(time.monotonic())
            if len(times) == count:
                print((count - 1 - count // 10) / (times[-1] - times[count // 10]), flush=True)

    server = await asyncio.get_running_loop().create_server(Connection, sock=listener)
    await server.serve_forever()


if __name__ == "__main__":
    descriptor, messages, *address = sys.argv[1:]
    asyncio.run(serve(socket.socket(fileno=int(descriptor)), int(messages),
                      django_route(*address) if address else idle_route(float(os.environ.get("ROUTE_SECONDS", 0)))))
