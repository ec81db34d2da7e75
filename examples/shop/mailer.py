"""The smallest route of an endpoint. It prints each mail, where a real one would call a provider."""

import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from standardwebhooks import Webhook, WebhookVerificationError

MAX_BYTES = 1024 * 1024
webhook = Webhook(os.environ["ACEMQ_ENDPOINT_SECRET"])


class Route(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        length = int(self.headers.get("Content-Length", 0))
        self.send_response(self.answer(self.rfile.read(length)) if 0 <= length <= MAX_BYTES else 413)
        self.end_headers()

    def answer(self, body: bytes) -> int:
        try:
            message = webhook.verify(body, dict(self.headers))
        except WebhookVerificationError:
            return 401
        order = message["payload"]
        print(f"To {order['customer']}: thank you for order {order['id']}", flush=True)
        return 204


ThreadingHTTPServer(("127.0.0.1", int(os.environ.get("PORT", 8000))), Route).serve_forever()
