"""A pytest plugin that tells dev/test whether a busy machine explains every failure of the run."""

import re

import pytest

from checks import TooSlow
from processes import StartFailed

VERDICT = "The failed tests may be repeated."


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(call):
    report = (yield).get_result()
    report.explained_by_load = call.excinfo is not None and call.excinfo.errisinstance((StartFailed, TooSlow))


def may_be_repeated(report):
    crashed = re.search(r"terminated by signal (6|11)\b", f"{report.longreprtext} {report.sections}")
    return getattr(report, "explained_by_load", False) and not crashed


def pytest_terminal_summary(terminalreporter):
    failures = terminalreporter.stats.get("failed", []) + terminalreporter.stats.get("error", [])
    if failures and all(map(may_be_repeated, failures)):
        terminalreporter.write_line(VERDICT)
