"""A pytest plugin that ends every hang, and says where it was.

pytest-timeout fails a test from a signal handler, which lets the fixtures end and the logs be shown.  But Python runs
no handler while it waits in C, as in psycopg2, and that plugin gives up its timer at a test's first failure.  So a
little later, faulthandler prints the stack of each thread and ends the process.  The kernel then ends its servers.
With xdist, a new worker takes the remaining tests.
"""

import faulthandler
import os
import sys

import pytest
from xdist.scheduler import LoadFileScheduling

from sizes import size_of

DEFAULT_SECONDS = {"gate": 300, "release": 900, "long": 7200}
GRACE = 1.2  # times the timeout


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    if config.option.timeout is None:
        config.option.timeout = DEFAULT_SECONDS[size_of(config)]
    config.pluginmanager.register(Watchdog())


class Watchdog:
    def __init__(self) -> None:
        self.stderr = os.dup(sys.__stderr__.fileno())  # pytest redirects the original during a test
        self.seconds = 0.0

    def start(self, seconds: float) -> None:
        if seconds:
            faulthandler.dump_traceback_later(seconds * GRACE, exit=True, file=self.stderr)

    @pytest.hookimpl(tryfirst=True)
    def pytest_timeout_set_timer(self, settings: tuple) -> None:
        self.seconds = settings.timeout
        self.start(self.seconds)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_teardown(self) -> None:
        """After a failure, pytest has cancelled the timer."""
        self.start(self.seconds)

    def pytest_runtest_logfinish(self) -> None:
        self.seconds = 0
        faulthandler.cancel_dump_traceback_later()

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionfinish(self) -> None:
        """Python waits for the threads that a test has left behind."""
        self.start(DEFAULT_SECONDS["gate"])


class FilesWithoutRepeats(LoadFileScheduling):
    """xdist would give the test that has ended a worker to the next worker, which would hang again."""

    def remove_node(self, node: object) -> str | None:
        for tests in self.assigned_work[node].values():
            for name, is_finished in tests.items():
                if not is_finished:
                    tests[name] = True
                    super().remove_node(node)
                    return name
        return super().remove_node(node)


def pytest_xdist_make_scheduler(config: pytest.Config, log: object) -> LoadFileScheduling | None:
    return FilesWithoutRepeats(config, log) if config.option.dist == "loadfile" else None
