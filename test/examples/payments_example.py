"""Builds and runs examples/payments, with a payment provider on loopback.  dev/demo uses this too."""

import base64
import contextlib
import http.client
import http.server
import json
import os
import pathlib
import re
import shutil
import signal
import threading
import uuid

import pins
import processes
from checks import await_until
from consuming import call
from managed import Relay

EXAMPLES = pathlib.Path(__file__).resolve().parents[2] / "examples"
CREDIT_LIMIT = 10000
ROLE_LIMITS = "".join(re.findall(r"ALTER ROLE .*;", (EXAMPLES / "payments/README.md").read_text()))


def path_with_node():
    """A PATH that finds the release of Node.js which the example needs."""
    return pins.toolchain("node").get("PATH", os.environ["PATH"])


def npm(directory, *arguments):
    return processes.run_as(None, ["npm", "--no-update-notifier", *arguments], directory,
                            {**os.environ, "PATH": path_with_node()}, timeout=600)


def build(directory):
    """Compiles a copy, so that nothing is written into the checkout.  A type error fails the build."""
    shutil.copytree(EXAMPLES / "payments", directory, dirs_exist_ok=True,
                    ignore=shutil.ignore_patterns("node_modules", "dist"))
    npm(directory, "ci", "--prefer-offline", "--no-audit", "--no-fund")
    npm(directory, "run", "build")


class Provider(http.server.HTTPServer):
    """Charges once for each key, and each time for a request without one."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), ChargeRequest)
        self.calls = []  # customers
        self.charges = []  # (customer, cents)
        self.keys = set()
        self.fails_after_charging = False
        self.refusals = {}  # by customer: an iterator of statuses, which are answered without a charge
        self.retry_after = None  # the header of every answer
        self.success_body = b'{"paid": true}'
        self.is_available = lambda: True  # asked during each call, which it may also delay

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def charge(self, key, customer, cents):
        """Returns the HTTP status."""
        self.calls.append(customer)
        if not self.is_available():
            return 500
        if status := next(self.refusals.get(customer, iter(())), None):
            return status
        if cents > CREDIT_LIMIT:
            return 402
        if key is None or key not in self.keys:
            self.keys.add(key)
            self.charges.append((customer, cents))
        return 500 if self.fails_after_charging else 201


class ChargeRequest(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        status = self.server.charge(self.headers["Idempotency-Key"], **json.loads(body))
        answer = self.server.success_body if status == 201 else b""
        self.send_response(status)
        self.send_header("Content-Length", str(len(answer)))
        if self.server.retry_after is not None:
            self.send_header("Retry-After", self.server.retry_after)
        self.end_headers()
        with contextlib.suppress(ConnectionError):  # Tests kill the worker during its call.
            self.wfile.write(answer)

    def log_message(self, *_):
        pass


class Payments(contextlib.ExitStack):
    """The service in one database, whose role is set up as its README says.  Its processes end with it."""

    def __init__(self, directory, db, vhost):
        super().__init__()
        self.directory, self.db, self.vhost = directory, db, vhost
        self.owner, self.role = f"{db.name}_owner", f"{db.name}_service"
        self.provider = self.enter_context(Provider())
        self.port = None
        (worker_port,) = processes.free_ports(1)
        secret = base64.b64encode(os.urandom(32)).decode()
        self._logs = {}
        self.environment = {
            "PATH": path_with_node(), **db.cluster.environment(db.name),
            "PGHOST": "127.0.0.1", "PGUSER": self.role, "PGPASSWORD": uuid.uuid4().hex,
            "PROVIDER_URL": f"http://127.0.0.1:{self.provider.server_port}/charges",
            "WORKER_PORT": str(worker_port), "ACEMQ_ENDPOINT_SECRET": secret}
        self.relay = Relay(db, vhost, command="consume", PGUSER=self.owner, ACEMQ_ENDPOINT_SECRET=secret,
                           ACEMQ_ENDPOINT_URL=f"http://127.0.0.1:{worker_port}/acemq/{{consumer}}")

    def install(self):
        """Returns what the first deploy prints."""
        for role in (self.owner, self.role):
            self.db.sql(f"CREATE ROLE {role} LOGIN PASSWORD %s", (self.environment["PGPASSWORD"],))
            self.callback(self.db.sql, f"DROP OWNED BY {role} CASCADE; DROP ROLE {role}")
        self.db.sql(f"""GRANT CREATE ON SCHEMA public TO {self.owner};
                        SELECT acemq.grant_access('{self.owner}', 'admin'),
                               acemq.grant_access('{self.role}', 'producer'),
                               acemq.grant_access('{self.role}', 'stores')""")
        self.db.sql(ROLE_LIMITS.replace("payments", self.role))
        printed = self.deploy()
        self.db.sql(f"GRANT SELECT, INSERT, UPDATE ON orders TO {self.role}")
        self.retry(max_attempts=3, retry_delay="10 ms")
        return printed

    def retry(self, **options):
        """Changes the options of both consumers."""
        for consumer in "charges", "expiries":
            call(self.db, "consumer_alter", consumer, **options)

    def deploy(self):
        return processes.run_as(None, ["node", "dist/deploy.js"], self.directory,
                                {**self.environment, "PGUSER": self.owner})

    def start(self, program, **settings):
        """The relay starts with the first worker, so that until then the messages stay in their queues."""
        log = self._logs[program] = os.path.join(processes.new_dir(program), "log")
        process = processes.spawn(["node", f"dist/{program}.js"], None, self.directory, log,
                                  self.environment | settings, signal.SIGKILL)
        self.callback(kill, process)
        await_until(lambda: "ready " in processes.tail(log, 1000), 60, lambda: processes.tail(log))
        if program == "worker" and self.relay.process is None:
            self.enter_context(self.relay)
        return process

    def log(self, program):
        """The output of the process that was started last."""
        return pathlib.Path(self._logs[program]).read_text()

    def start_api(self, **settings):
        (self.port,) = processes.free_ports(1)
        return self.start("api", PORT=str(self.port), **settings)

    def post(self, body):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request("POST", "/orders", body)
            return connection.getresponse().status

    def order(self, customer, cents=1990):
        order = {"id": str(uuid.uuid4()), "customer": customer, "cents": cents}
        assert self.post(json.dumps(order)) == 201
        return order

    def status(self, order):
        return self.db.value("SELECT status FROM orders WHERE id = %s", (order["id"],))

    def await_status(self, order, status):
        await_until(lambda: self.status(order) == status, 60, lambda: f"{order} is {status}, not {self.status(order)}")

    def dead_letters(self):
        """Their errors, oldest first."""
        return [error for (error,) in self.db.sql("SELECT error FROM acemq.dead_letters ORDER BY id")]

    def await_dead_letters(self, count):
        await_until(lambda: len(self.dead_letters()) == count, 60, lambda: f"{count} in {self.dead_letters()}", 0.1)
        return self.dead_letters()

    @contextlib.contextmanager
    def recording_fails(self):
        self.db.sql("ALTER TABLE orders ADD CONSTRAINT mistake CHECK (status <> 'paid') NOT VALID")
        yield
        self.db.sql("ALTER TABLE orders DROP CONSTRAINT mistake")


def kill(process):
    process.kill()
    process.wait()
