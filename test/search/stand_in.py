"""A server on loopback that answers bulk requests as a test tells it to."""

import http.server
import json
import ssl
import threading
from collections.abc import Callable
from typing import Any, NamedTuple

CREATED = {"status": 201}


class Answer(NamedTuple):
    """To a whole request.  With the status 0, the server hangs up instead."""

    status: int
    body: bytes = b""
    headers: dict[str, str] = {}


class Request(NamedTuple):
    path: str
    authorization: str | None
    actions: list[dict[str, Any]]
    documents: list[bytes]


class StandIn(http.server.ThreadingHTTPServer):
    def __init__(self, certificate: str | None = None):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.requests: list[Request] = []
        self.written: list[str] = []
        self.max_bytes = 1 << 30
        self.whole: Callable[[Request], Answer | None] = lambda _request: None
        self.item: Callable[[str], dict[str, Any]] = lambda _id: CREATED
        if certificate:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(f"{certificate}.pem", f"{certificate}.key")
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def answer(self, request: Request) -> Answer:
        self.requests.append(request)
        if whole := self.whole(request):
            return whole
        results = [(action["_id"], self.item(action["_id"])) for action in request.actions]
        self.written += [id for id, result in results if result["status"] < 300]
        return Answer(200, json.dumps({"items": [{"index": result} for _, result in results]}).encode())


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: StandIn

    def do_POST(self) -> None:
        size = int(self.headers["Content-Length"])
        if size > self.server.max_bytes:  # as a proxy does, without reading the body
            answer = Answer(413, b"<html>too large</html>", {"Connection": "close"})
        else:
            *lines, rest = self.rfile.read(size).split(b"\n")
            assert not rest and len(lines) % 2 == 0
            answer = self.server.answer(Request(self.path, self.headers["Authorization"],
                                                [json.loads(line)["index"] for line in lines[::2]], lines[1::2]))
        if not answer.status:
            self.close_connection = True
            return
        self.send_response(answer.status)
        for name, value in {"Content-Length": str(len(answer.body)), **answer.headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(answer.body)

    def log_message(self, *_: object) -> None:
        pass
