"""Counts the instructions of a server's backends with callgrind.

Unlike a time, the count does not depend on what else the machine does.  It leaves out the kernel.  To see where the
instructions go, set ACEMQ_RUN_DIR to a directory that outlasts the run.  Its folders callgrind-* then have files for
callgrind_annotate, named after the backend.  Those with odd numbers end at a reading.
"""

import os
import pathlib
import re
import shutil

import processes
from checks import await_until
from cluster import Cluster

# pg_log_backend_memory_contexts() makes another backend call this function.  Callgrind then writes what it has counted.
# A new backend would inherit the postmaster's count.
MARK = "ProcessLogMemoryContextInterrupt"
WRAPPER = """#!/bin/sh
exec valgrind --quiet --vgdb=no --tool=callgrind --callgrind-out-file={folder}/%p \\
    --zero-before=InitPostmasterChild --dump-before={mark} --dump-after={mark} {postgres} "$@"
"""


def total_of(profile: pathlib.Path) -> int | None:
    """None until the file is complete."""
    found = profile.exists() and re.search(r"^totals: (\d+)\n", profile.read_text(), re.M)
    return int(found.group(1)) if found else None


class Counter:
    """Restarts a cluster under callgrind."""

    def __init__(self, cluster: Cluster) -> None:
        if shutil.which("valgrind") is None:
            raise RuntimeError("the package valgrind is not installed")
        self._cluster = cluster
        self._folder = pathlib.Path(processes.new_dir("callgrind", cluster.user))
        self._marks: dict[int, int] = {}
        self._ended: set[int] = set()
        wrapper = WRAPPER.format(folder=self._folder, mark=MARK, postgres=os.path.join(cluster.bin, "postgres"))
        processes.write_file(self._folder / "postgres", wrapper, mode=0o755)
        cluster.configure(log_connections="on")
        cluster.stop()
        cluster.bin = str(self._folder)
        self._log_mark = cluster.log_mark()
        cluster.start(timeout=300)
        self._session = cluster.connect()

    def read(self, application: str) -> int:
        """The instructions since the last reading, of the backends whose application_name begins like this."""
        logins = re.findall(rf"\[(\d+)\] .* connection authorized: .* application_name={re.escape(application)}",
                            self._cluster.log_since(self._log_mark))
        return self.read_processes(set(map(int, logins)) - self._ended)

    def read_processes(self, pids: set[int]) -> int:
        """The same for these processes of the server."""
        with self._session.cursor() as cursor:
            cursor.execute("SELECT pg_log_backend_memory_contexts(pid) FROM unnest(%s::int[]) pid", (list(pids),))
        return sum(self._collect(pid) for pid in pids)

    def _collect(self, pid: int) -> int:
        """A backend writes one file before the mark and one after it, or its last file when it ends."""
        marks = self._marks.get(pid, 0)
        before, after, last = (self._folder / f"{pid}{end}" for end in (f".{2 * marks + 1}", f".{2 * marks + 2}", ""))
        await_until(lambda: total_of(after) is not None or total_of(last) is not None, 120,
                    f"backend {pid} has written its count", interval=0.05)
        self._marks[pid] = marks + 1
        at_exit = total_of(last)
        if at_exit is not None:
            self._ended.add(pid)
        return (total_of(before) or 0) + (at_exit or 0)
