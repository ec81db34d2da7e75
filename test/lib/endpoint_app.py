"""An application with an endpoint, whose answers a test chooses, and the acemq-relay that calls it."""

import base64
import collections
import contextlib
import dataclasses
import hashlib
import hmac
import http.server
import json
import socket
import threading
import time

import processes
from checks import await_until
from consuming import await_consumer
from managed import Relay

SECRET = base64.b64encode(b"0123456789abcdefghijklmnopqrstuv").decode()
ROLE = "endpoint_app"

Answer = collections.namedtuple("Answer", "status text headers", defaults=("", {}))
ACCEPTED = Answer(204)
REFUSED = Answer(401, "wrong signature")


@dataclasses.dataclass
class Request:
    path: str
    headers: dict
    body: bytes
    is_signed: bool
    at: float

    @property
    def message(self):
        return json.loads(self.body.decode())


def is_signed(headers, body):
    """As the specification Standard Webhooks says."""
    content = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.".encode() + body
    digest = hmac.digest(base64.b64decode(SECRET), content, hashlib.sha256)
    return (headers["webhook-signature"] == "v1," + base64.b64encode(digest).decode()
            and abs(int(headers["webhook-timestamp"]) - time.time()) < 300)


class Route(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        headers = {name.lower(): value for name, value in self.headers.items()}
        answer = self.server.app.take(Request(self.path, headers, body, is_signed(headers, body), time.monotonic()))
        if isinstance(answer, Answer):
            text = answer.text if isinstance(answer.text, bytes) else answer.text.encode()
            lines = "".join(f"{name}: {value}\r\n" for name, value in answer.headers.items())
            head = f"HTTP/1.1 {answer.status} X\r\n{lines}Content-Length: {len(text)}\r\n\r\n"
            self.wfile.write(head.encode() + text)
            return
        self.close_connection = True
        for part in answer:
            self.wfile.write(part)


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def process_request(self, request, client_address):
        self.app.connections.append(request)
        super().process_request(request, client_address)

    def handle_error(self, request, client_address):
        """The relay hangs up on some answers."""


class App:
    """`handle` answers a signed message.  `front` sees each request first, and answers it unless it returns None.

    An answer is an Answer, or the pieces of bytes to send before the connection is closed.
    """

    def __init__(self, tls=None):
        self.handle = lambda message: ACCEPTED
        self.front = lambda request: None
        self.requests = []
        self.accepted = []
        self.connections = []
        self.tls = tls
        self.port = processes.free_ports(1)[0]
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.port}/acemq/{{consumer}}"
        self.server = None

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stop()

    def start(self):
        self.server = Server(("127.0.0.1", self.port), Route)
        self.server.app = self
        if self.tls:
            self.server.socket = self.tls.wrap_socket(self.server.socket, server_side=True)
        threading.Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()

    def stop(self):
        server, self.server = self.server, None
        if server is not None:
            server.shutdown()
            server.socket.close()
        while self.connections:
            try:
                self.connections.pop().shutdown(socket.SHUT_RDWR)
            except OSError:
                pass  # it was closed already

    def take(self, request):
        self.requests.append(request)
        answer = self.front(request)
        if answer is not None:
            return answer
        if not request.is_signed:
            return REFUSED
        answer = self.handle(request.message)
        if answer == ACCEPTED:
            self.accepted.append(request.message)
        return answer

    def posts(self, message_id=None):
        """The signed requests."""
        return [request for request in list(self.requests)
                if request.is_signed and (message_id is None or request.message["id"] == message_id)]

    def await_accepted(self, count):
        await_until(lambda: len(self.accepted) >= count, what=lambda: f"{count} messages, not {len(self.accepted)}")
        return self.accepted


def endpoint_relay(db, app, **environment):
    """`acemq-relay consume` for a role that has only the privilege set consumer."""
    if not db.value("SELECT to_regrole(%s)", (ROLE,)):
        db.sql(f"CREATE ROLE {ROLE} LOGIN")
    db.sql("SELECT acemq.grant_access(%s, 'consumer')", (ROLE,))
    return Relay(db, db.vhost, "--lease=2s", command="consume",
                 **{"PGUSER": ROLE, "ACEMQ_ENDPOINT_URL": app.url, "ACEMQ_ENDPOINT_SECRET": SECRET, **environment})


def define(db, name="q", state="consuming", queue=None, **options):
    """An endpoint, by default on a classic queue of its name."""
    db.vhost.declare(queue or name)
    db.sql("SELECT acemq.consumer_define(%s, %s, 'acemq.endpoint', %s)",
           (name, queue or name, json.dumps({"run_as": ROLE, **options})))
    return state and await_consumer(db, name, state=state)


def dead_letters(db):
    """By message id."""
    return {row["message_id"]: row for (row,) in db.sql("SELECT to_jsonb(d) FROM acemq.dead_letters d")}


def claiming(db):
    """A route that writes each message's number to the table effects, as the manual says."""
    db.sql("CREATE TABLE effects (place serial, n integer)")

    def handle(message):
        with contextlib.closing(db.cluster.connect(db.name, autocommit=False)) as connection, connection:
            cursor = connection.cursor()
            cursor.execute("SELECT acemq.idempotency_claim(%s)", (message["key"],))
            (claim,) = cursor.fetchone()
            if claim == "in_progress":
                return Answer(409, "", {"Retry-After": "1"})
            if claim == "claimed":
                cursor.execute("INSERT INTO effects (n) VALUES (%s); SELECT acemq.idempotency_confirm(%s)",
                               (message["payload"]["n"], message["key"]))
        return ACCEPTED

    return handle
