"""Lets Prometheus take a sample every second from an exporter that may need longer.

The tests' rules have ranges of five seconds, and Prometheus allows no timeout above its interval.  On a busy machine
postgres_exporter needs more than a second, so Prometheus would get no sample at all.
"""

import concurrent.futures
import contextlib
import http.server
import threading

from watchers import get

FRESH_WITHIN_SECONDS = 0.4


class _Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        scrape = self.server.latest_scrape()
        with contextlib.suppress(ConnectionError):  # Prometheus has stopped, or given up
            if scrape.exception():
                self.send_error(502)
            else:
                self.send_response(200)
                self.send_header("Content-Type", "text/plain; version=0.0.4")
                self.end_headers()
                self.wfile.write(scrape.result().encode("utf-8"))

    def log_message(self, *_):
        pass


class ScrapeCache(http.server.HTTPServer):
    """Scrapes the exporter for each request, but repeats the previous outcome while a slow scrape is running.

    A scrape still fails after the ten seconds of get(), which are also Prometheus's default.
    """

    def __init__(self, exporter):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = exporter.url("/metrics")
        self.executor = concurrent.futures.ThreadPoolExecutor(1)
        self.finished = self.running = self.executor.submit(get, self.url)

    def __enter__(self):
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
        self.executor.shutdown()

    def latest_scrape(self):
        if self.running.done():
            self.finished, self.running = self.running, self.executor.submit(get, self.url)
        concurrent.futures.wait([self.running], FRESH_WITHIN_SECONDS)
        return self.running if self.running.done() else self.finished
