"""A pytest plugin that appends a line for each test to a file: seconds, seconds of set-up, outcome and name.

The set-up stands apart because the first test that needs a shared server pays for its start.
Each line is written when its test ends, so an interrupted run keeps what it has measured.
"""

import collections


def pytest_addoption(parser):
    parser.addoption("--durations-file", help="append the duration of every test to this file")


def pytest_configure(config):
    path = config.getoption("--durations-file")
    if path and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Recorder(config.invocation_params.dir / path))


class Recorder:
    def __init__(self, path):
        self.path = path
        self.phases = collections.defaultdict(list)

    def pytest_runtest_logreport(self, report):
        self.phases[report.nodeid].append(report)

    def pytest_runtest_logfinish(self, nodeid):
        phases = self.phases.pop(nodeid)
        seconds = sum(phase.duration for phase in phases)
        outcome = next((phase.outcome for phase in phases if not phase.passed), "passed")
        with open(self.path, "a", encoding="utf-8") as file:
            file.write(f"{seconds:.2f}\t{phases[0].duration:.2f}\t{outcome}\t{nodeid}\n")
