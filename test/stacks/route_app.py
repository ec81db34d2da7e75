"""Runs a route of examples/endpoints, and the acemq-relay that posts to it."""

import base64
import contextlib
import functools
import hmac
import http.client
import json
import os
import re
import signal
import socket
import time
from collections.abc import Callable

import pytest

import processes
from cluster import Database
from consuming import call, consumer
from managed import Relay
from manual import edited
from receiver_app import MAX_ATTEMPTS, WAIT, Receiver
from stacks import ENDPOINTS, Project, Route, cases

SECRET = b"32 bytes that only the tests use"
DEFINITIONS = (ENDPOINTS / "definitions.sql").read_text(encoding="utf-8")


def each_of(routes: list[Route]) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("route", [
        pytest.param(route, id=route.name, marks=[] if route.in_gate else pytest.mark.long_only) for route in routes])


each_route = each_of(cases("ROUTES"))


@functools.cache
def built_route(route: Route, files: tuple[tuple[str, str], ...]) -> tuple[Project, str]:
    """The project and the command of a route with these files.  All tests share them."""
    place, swallow = route.swallow
    assert sum(place in text for _, text in files) == 1
    project = Project(processes.new_dir("route"))
    project.write({name: re.sub(r"(holds the key\D*)5\b", r"\g<1>1", text.replace(place, swallow + place))
                   for name, text in files})
    return project, route.build(project)


class Application(Receiver):
    """A Receiver whose messages come from a relay.  It has one instance, which takes several calls at a time."""

    def __init__(self, db: Database, route: Route, edit: Callable[[str], str] = str, is_served: bool = True):
        """`edit` changes each file.  Unless the route is served, only the test posts to it."""
        self.set_up(db, *built_route(route, tuple((name, edit(text)) for name, text in route.files.items())))
        self.is_served = is_served
        self.taken: list[int] = []  # the dead letters that the test has expected
        (self.port,) = processes.free_ports(1)
        self.secret = "whsec_" + base64.b64encode(SECRET).decode()
        # After a kill, the next relay waits for the lease on the ordered consumer.
        self.relay = Relay(db, db.vhost, "--lease=2s", command="consume", PGUSER="postgres",
                           ACEMQ_ENDPOINT_SECRET=self.secret,
                           ACEMQ_ENDPOINT_URL=f"http://127.0.0.1:{self.port}/acemq/{{consumer}}")

    def definitions(self) -> str:
        if not self.is_served:
            return "SELECT acemq.declare_queue('receipts');"
        retries = f'"max_attempts": {MAX_ATTEMPTS}, "retry_delay": "20 ms", "retry_backoff": 1'
        return edited(DEFINITIONS, '"concurrency"', f'{retries}, "concurrency"')

    def __enter__(self) -> "Application":
        super().__enter__()
        self.environment |= {"PORT": str(self.port), "ACEMQ_ENDPOINT_SECRET": self.secret}
        if self.is_served:
            self.relay.start()
        return self

    def __exit__(self, *_: object) -> None:
        print(self.relay.logged())
        try:
            self.relay.__exit__()
        finally:
            if self.is_served:
                self.db.cluster.ensure_running()
                print(consumer(self.db, "reports"))
            super().__exit__()

    # ---- the processes ----

    def start(self) -> None:
        if not self.instances:
            super().start()

    def kill(self) -> None:
        """The server's workers end with it."""
        for instance in self.instances:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(instance.pid, signal.SIGKILL)
        super().kill()
        self.wait(lambda: not self.is_listening(), "its port is free")

    def stop(self) -> None:
        self.kill()

    def kill_relay(self) -> None:
        self.relay.stop(signal.SIGKILL)
        self.relay.start()

    def is_listening(self) -> bool:
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", self.port)) == 0

    def await_subscriptions(self, queue: str = "reports") -> None:
        self.await_state("consuming")

    def await_state(self, state: str) -> None:
        self.wait(lambda: consumer(self.db, "reports")["state"] == state, f"the consumer is {state}")

    def outlast_the_attempts(self) -> None:
        """If failures counted, a message would have used up its attempts in a fifth of this time."""
        end = time.monotonic() + 1
        self.wait(lambda: time.monotonic() > end, "a second has passed")

    # ---- requests of the test's own ----

    def post(self, body: bytes, headers: dict[str, str]) -> tuple[int, str, str | None]:
        """Returns the status, the text and Retry-After."""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=WAIT)) as client:
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):  # It may answer before it has read all.
                client.request("POST", "/acemq/reports", body, {"Content-Type": "application/json", **headers})
            response = client.getresponse()
            return response.status, response.read().decode(), response.getheader("Retry-After")

    def deliver(self, key: str, secrets: tuple[bytes, ...] = (SECRET,), age: int = 0, edit: Callable[[str], str] = str,
                **fields: object) -> tuple[int, str, str | None]:
        """Posts as acemq-relay does.  `edit` changes the JSON before it is signed."""
        message = {"consumer": "reports", "key": key, "id": key, "type": "order.placed", "version": 1,
                   "correlation_id": "café", "headers": {}, "payload": sale(), "body": None, **fields}
        body, sent = edit(json.dumps(message, ensure_ascii=False)).encode(), int(time.time()) - age
        digests = [hmac.digest(secret, f"id.{sent}.".encode() + body, "sha256") for secret in secrets]
        signatures = " ".join(f"v1,{base64.b64encode(digest).decode()}" for digest in digests)
        return self.post(body, {"webhook-id": "id", "webhook-timestamp": str(sent), "webhook-signature": signatures})

    # ---- dead letters ----

    def dead_letters(self) -> dict[str, tuple[int, str]]:
        """The attempts and the error, by message id."""
        return {row[0]: row[1:] for row in self.db.sql("SELECT message_id, attempts, error FROM acemq.dead_letters")}

    def take_dead_letter(self) -> int:
        """The id of the row, which stays in the table."""
        (row,) = self.wait(self.new_dead_letters, "there is a dead letter")
        self.taken.append(row[0])
        return row[0]

    def new_dead_letters(self) -> list[tuple[int, str]]:
        return self.db.sql("SELECT id, error FROM acemq.dead_letters WHERE id <> ALL (%s::bigint[])", (self.taken,))

    def assert_no_dead_letter(self) -> None:
        assert not self.new_dead_letters(), f"a healthy message is a dead letter: {self.new_dead_letters()}"

    def send_again(self, dead_letter: int) -> None:
        assert call(self.db, "dead_letter_retry", dead_letter)


def sale(**fields: object) -> dict[str, object]:
    return {"id": 1, "total": 5, "revision": 1} | fields
