"""A stand-in for an OpenTelemetry collector: an HTTP server on loopback that keeps what is posted to it."""

import contextlib
import http.server
import json
import threading

from checks import await_until

WAIT = 60  # seconds; only a failing test waits that long


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def read_body(self):
        if "Content-Length" in self.headers:
            return self.rfile.read(int(self.headers["Content-Length"]))
        chunks = []
        while not chunks or chunks[-1]:
            chunks.append(self.rfile.read(int(self.rfile.readline(), 16) + 2)[:-2])
        return b"".join(chunks)

    def do_POST(self):
        collector = self.server.collector
        body = self.read_body()
        collector.requests.append((self.path, self.headers))
        collector.answering.wait()
        status, headers, answer = collector.answers.pop(0) if collector.answers else (200, {}, b"{}")
        if status == 200 and collector.keeps:
            collector.bodies.append(body)
        with contextlib.suppress(OSError):
            self.send_response(status)
            for name, value in {"Content-Type": "application/json", "Content-Length": len(answer), **headers}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(answer)

    def log_message(self, *_):
        pass


def _attributes(owner):
    return {pair["key"]: int(pair["value"]["intValue"]) if "intValue" in pair["value"] else pair["value"]["stringValue"]
            for pair in owner.get("attributes", [])}


class Collector:
    """Use it as a context manager.  It does not answer while `answering` is cleared, and gives `answers` first."""

    def __init__(self, keeps=True, tls=None):
        self.keeps = keeps
        self.requests, self.bodies = [], []
        self.answers = []  # of (status, headers, body)
        self.answering = threading.Event()
        self.answering.set()
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), _Handler)
        self.server.collector = self
        self.server.handle_error = lambda *_: None  # a client that hangs up
        if tls:
            self.server.socket = tls.wrap_socket(self.server.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server.server_port}"

    def __enter__(self):
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.answering.set()
        self.server.shutdown()
        self.server.server_close()

    def spans(self, **wanted):
        """The spans with these fields, by end time.  Attributes are dicts, and events a dict of those by name."""
        spans = [{**span, "service": _attributes(resource["resource"])["service.name"], "scope": scope["scope"]["name"],
                  "attributes": _attributes(span),
                  "events": {event["name"]: _attributes(event) for event in span.get("events", [])}}
                 for body in self.bodies for resource in json.loads(body)["resourceSpans"]
                 for scope in resource["scopeSpans"] for span in scope["spans"]]
        return sorted((span for span in spans if wanted.items() <= span.items()),
                      key=lambda span: int(span["endTimeUnixNano"]))

    def await_spans(self, count, **wanted):
        """Wait for at least so many spans(); all of them."""
        await_until(lambda: len(self.spans(**wanted)) >= count, WAIT, lambda: f"{count} of {self.spans()[:20]}", 0.1)
        return self.spans(**wanted)


@contextlib.contextmanager
def exporting(cluster, url, **settings):
    """The cluster exports to this URL, and afterwards has no exporter."""
    cluster.configure(acemq__otlp_endpoint=url, **settings)
    try:
        await_until(lambda: cluster.backends("acemq exporter"), WAIT, "the exporter starts")
        yield
    finally:
        cluster.ensure_running()
        cluster.configure(acemq__otlp_endpoint=None, **dict.fromkeys(settings))
        await_until(lambda: not cluster.backends("acemq exporter"), WAIT, "the exporter exits")
