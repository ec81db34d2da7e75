"""Runs a recipe's SQL, and the programs on the other side of the broker."""

import contextlib
import os
import subprocess
from pathlib import Path

import processes
from checks import await_until
from consuming import WAIT, call

HERE = Path(__file__).parent


def apply(db, *blocks):
    db.sql("".join(blocks))
    call(db, "topology_wait", f"{WAIT} s")


class Programs:
    """Runs the programs of this folder against a test's virtual host."""

    def __init__(self, vhost, scratch):
        self.log = scratch / "log"
        url = vhost.url(password=vhost.broker.password)
        self.environment = dict(os.environ, BROKER_URL=url, SPRING_RABBITMQ_ADDRESSES=url, PYTHONDONTWRITEBYTECODE="1")

    def run(self, *command):
        """The lines that it prints."""
        done = subprocess.run(command, cwd=HERE, env=self.environment, capture_output=True, text=True, timeout=600)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.splitlines()

    def await_output(self, text):
        await_until(lambda: text in self.log.read_text(), 3 * WAIT, self.log.read_text)

    @contextlib.contextmanager
    def serving(self, *command, prints):
        """Starts it, and waits for that output."""
        process = processes.spawn(command, None, HERE, self.log, self.environment)
        try:
            self.await_output(prints)
            yield
        finally:
            process.kill()
            process.wait()
