"""Rate limiters in front of an application of endpoint_app.py."""

import collections
import math
import pathlib
import socket
from typing import Self

import processes
from checks import await_until
from endpoint_app import Answer, App, Request

CONFIGURATION = """
daemon off;
master_process off;
pid nginx.pid;
events {{}}
http {{
    client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp;
    uwsgi_temp_path temp; scgi_temp_path temp;
    log_format statuses '$uri $status';
    access_log access.log statuses;
    limit_req_zone $uri zone=each:1m rate={rate}r/s;
    upstream app {{ server 127.0.0.1:{app_port}; keepalive 16; }}
    server {{
        listen 127.0.0.1:{port};
        limit_req zone=each burst={burst} nodelay;
        proxy_http_version 1.1;
        proxy_set_header Connection "";
        location /acemq/limit429 {{ limit_req_status 429; proxy_pass http://app; }}
        location /acemq/limit503 {{ limit_req_status 503; proxy_pass http://app; }}
    }}
}}
"""

# The consumers that it serves, and the status with which it refuses their requests.
LIMITED = {"limit429": 429, "limit503": 503}


class Limiter:
    """nginx with limit_req.  Each consumer may make `rate` requests a second.  A refusal has no Retry-After."""

    def __init__(self, app: App, rate: int, burst: int) -> None:
        self.directory = pathlib.Path(processes.new_dir("nginx"))
        self.port = processes.free_ports(1)[0]
        self.url = f"http://127.0.0.1:{self.port}/acemq/{{consumer}}"
        (self.directory / "nginx.conf").write_text(
            CONFIGURATION.format(rate=rate, burst=burst, port=self.port, app_port=app.port))

    def __enter__(self) -> Self:
        log = self.directory / "error.log"
        command = ["/usr/sbin/nginx", "-p", str(self.directory), "-c", "nginx.conf", "-e", "stderr"]
        self.process = processes.spawn(command, None, "/", log)
        await_until(self.is_listening, what=lambda: processes.tail(log))
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def is_listening(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def statuses(self, consumer: str) -> collections.Counter[int]:
        """How often it has given each answer."""
        lines = map(str.split, (self.directory / "access.log").read_text().splitlines())
        return collections.Counter(int(status) for path, status in lines if path == f"/acemq/{consumer}")


class CountingLimiter:
    """For App.front.  Like Kong's sliding window, it also counts the requests that it refuses."""

    def __init__(self, limit: int, window_s: int) -> None:
        self.limit, self.window_s = limit, window_s
        self.times: list[float] = []

    def __call__(self, request: Request) -> Answer | None:
        self.times = [at for at in self.times if at > request.at - self.window_s] + [request.at]
        if len(self.times) <= self.limit:
            return None
        wait_s = math.ceil(self.times[-self.limit] + self.window_s - request.at)
        return Answer(429, "API rate limit exceeded", {"Retry-After": str(wait_s)})
