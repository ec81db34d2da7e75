"""Which schedules there are, and playing several at once, since each mostly waits."""

import concurrent.futures
import contextlib
import queue
import re

from cluster import Cluster
from sweep_faults import faults_at
from sweep_runs import SCENARIOS, Sending
from sweep_site import Site

SITES = 14
CLOCK_READINGS = 100
# These steps recur for as long as a run lasts, so only the first of them get faults.
PERIODIC = {"heartbeat": 2, "version": 1}
# A second fault comes at most so many steps after the first.
PAIR_DISTANCE = 25


def large_cluster(install):
    """A server with room for all sites."""
    settings = {"max_connections": 200, "max_worker_processes": 100}
    return Cluster(settings, preload="acemq" if install == "extension" else None, use_templates=True)


class Sweep(contextlib.ExitStack):
    """One scenario on one install."""

    def __init__(self, cluster, broker, install, scenario, sites=SITES):
        super().__init__()
        self._install = install
        self._scenario = SCENARIOS[scenario]
        self._free = queue.LifoQueue()
        vhost = broker.vhost()
        self.callback(broker.delete_vhost, vhost)
        self.sites = [self.enter_context(Site(cluster, vhost, install, self._scenario)) for _ in range(sites)]
        for site in self.sites:
            self._free.put(site)
        self._threads = concurrent.futures.ThreadPoolExecutor(sites)
        self.callback(self._threads.shutdown, cancel_futures=True)

    def _play(self, schedule):
        site = self._free.get()
        try:
            return self._scenario.run(site, schedule).play()
        finally:
            self._free.put(site)

    def play(self, schedules):
        """Yield their results in order.  Closing the generator cancels those that have not begun."""
        return self._threads.map(self._play, schedules)

    def play_without_faults(self):
        """The first run has more steps than later ones, because its sessions are new and slow."""
        first = self._play("")
        return first if first.violations else self._play("")

    def extensions(self, result):
        """The schedules that add a fault to this run, at a step after its last one."""
        if "@clock" in result.schedule:  # the trace does not show where it was
            return []
        is_sending = issubclass(self._scenario.run, Sending)
        placed = [position for position, point in enumerate(result.trace) if "@" in point]
        prefix = f"{result.schedule}+" if placed else ""
        found = []
        for point in result.trace[placed[-1] + 1:][:PAIR_DISTANCE] if placed else result.trace:
            label, number = point.split("#")
            if int(number) <= PERIODIC.get(label.split(".")[0], int(number)):
                faults = faults_at(label, self._install == "plain", is_sending) + ["arrive"] * ("late@" in prefix)
                found += [f"{prefix}{fault}@{point}" for fault in faults]
        if not result.schedule and is_sending and self._install == "plain":
            found += [f"freeze@clock#{number}" for number in range(1, CLOCK_READINGS + 1)]
        return found

    def missing_steps(self, result):
        """The kinds of step that even a run without faults must have, but this one has not."""
        if issubclass(self._scenario.run, Sending):
            frames, calls = {"probe", "publish", "confirm"}, {"claim", "report"}
        else:
            frames, calls = {"subscribe", "deliver", "ack"}, {"begin", "examine", "copy", "flush"}
        wanted = frames | calls if self._install == "plain" else frames
        return wanted - {re.match(r"\w+", point)[0] for point in result.trace}

    def describe(self, result):
        """What went wrong, and how to see it again."""
        return (f"{'; '.join(result.violations)}\n"
                f"    dev/run test/sweep/replay {self._install} {self._scenario.name} '{result.schedule}'")
