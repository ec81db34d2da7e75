"""The application of dev/demo: one route, which acemq-relay posts messages to."""

import base64
import contextlib
import hmac
import http.server
import json
import secrets
import threading
from collections.abc import Iterator

import processes


class Application:
    def __init__(self) -> None:
        self.port = processes.free_ports(1)[0]
        self.url = f"http://127.0.0.1:{self.port}/acemq/{{consumer}}"
        self.secret = base64.b64encode(secrets.token_bytes(32)).decode()
        self.greeted: list[str] = []

    def answer(self, signed: bytes, signature: str, body: bytes) -> int:
        digest = hmac.digest(base64.b64decode(self.secret), signed, "sha256")
        if not hmac.compare_digest(signature, "v1," + base64.b64encode(digest).decode()):
            return 401
        message = json.loads(body)
        self.greeted.append(message["payload"]["email"])
        print(f"    The route greets {self.greeted[-1]}, in attempt {message['attempt']}.", flush=True)
        return 204

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        answer = self.answer

        class Route(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"]))
                signed = f"{self.headers['webhook-id']}.{self.headers['webhook-timestamp']}.".encode() + body
                self.send_response_only(answer(signed, self.headers["webhook-signature"], body))
                self.end_headers()

        with http.server.ThreadingHTTPServer(("127.0.0.1", self.port), Route) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            try:
                yield
            finally:
                server.shutdown()
