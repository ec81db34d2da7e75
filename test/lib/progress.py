"""A pytest plugin that shows the progress of a run whose own output dev/test keeps in a log."""

import os
import time

INTERVAL = 15  # seconds between two lines


def pytest_addoption(parser):
    parser.addoption("--progress-fd", type=int, help="write the progress and each failure to this file descriptor")


def pytest_sessionstart(session):
    descriptor = session.config.getoption("--progress-fd")
    if descriptor is not None and not hasattr(session.config, "workerinput"):
        session.config.pluginmanager.register(Progress(session, descriptor))


class Progress:
    def __init__(self, session, descriptor):
        self.session = session
        self.descriptor = descriptor
        self.finished = 0
        self.shown_at = time.monotonic()

    def show(self, text):
        os.write(self.descriptor, f"    {text}\n".encode())
        self.shown_at = time.monotonic()

    def pytest_runtest_logreport(self, report):
        if report.failed:
            self.show(f"FAILED {report.nodeid}")

    def pytest_runtest_logfinish(self, nodeid):
        self.finished += 1
        if time.monotonic() - self.shown_at >= INTERVAL:
            self.show(f"{self.finished} of {self.session.testscollected}, now in {nodeid.partition('::')[0]}")
