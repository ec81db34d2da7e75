"""A server of its own whose library has kill points (core/host/kill_points.h).

The library is built with -DACEMQ_KILL_POINTS, and so that few ordering keys are
many (bgworker/relay/relay_keys.c), and installed into a copy of the chosen server.

May depend on: test/lib/checks.py, test/lib/cluster.py, test/lib/private_server.py, test/lib/processes.py.
"""

import contextlib
import os
import pathlib
import re
import shutil
import subprocess

import processes
from checks import await_until
from cluster import Cluster
from private_server import PrivateServer

_TOP = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..")
_PG_CONFIG = os.environ.get("PG_CONFIG", "pg_config")
REACHED, GO_ON = "acemq_kill_point.reached", "acemq_kill_point.go_on"


def names():
    """Of all kill points."""
    with open(os.path.join(_TOP, "core", "host", "kill_points.h"), encoding="ascii") as header:
        return re.findall(r"^\tX\(\w+, \"(\w+)\"\)", header.read(), re.M)


def _build(directory):
    """The library.  If the tree is built, only the files that the two macros concern are compiled again."""
    for name in ("core", "src", "bgworker", "managed", "sql", "Makefile", "acemq.control"):
        source = os.path.join(_TOP, name)
        if os.path.isdir(source):
            shutil.copytree(source, os.path.join(directory, name), ignore=shutil.ignore_patterns("*.bc"))
        else:
            shutil.copy(source, directory)
    for source in pathlib.Path(directory).rglob("*.c"):
        if re.search("kill_point|RELAY_LANES_MAX", source.read_text(), re.I):
            source.with_suffix(".o").unlink(missing_ok=True)
    subprocess.run(["make", "-s", "-j2", "-C", directory, f"PG_CONFIG={_PG_CONFIG}", "with_llvm=no",
                    "COPT=-DACEMQ_KILL_POINTS -DRELAY_LANES_MAX=100 -O0 -g0", "acemq.so"], check=True)


def make_server():
    """The directory of its programs."""
    server, tree = PrivateServer(), processes.new_dir("killable-build")
    _build(tree)
    shutil.copy(os.path.join(tree, "acemq.so"), server.library)
    return server.bin


class KillableCluster(Cluster):
    """A cluster of such a server."""

    def __init__(self, settings=None):
        super().__init__(settings)
        self.bin = make_server()
        self.mark = 0  # of the log, when a point was armed

    def arm(self, point):
        """The next worker that comes to it is gone: name[:n[:error|:pause]]."""
        for name in (REACHED, GO_ON):
            with contextlib.suppress(FileNotFoundError):
                os.unlink(os.path.join(self.data, name))
        self.mark = self.log_mark()
        self._choose(point)

    def disarm(self):
        self._choose(None)

    def _choose(self, point):
        """The workers have been told when a new session knows it."""
        self.configure(acemq__kill_point=point)
        await_until(lambda: self.sql("SHOW acemq.kill_point") == [(point or "",)], what="the setting is in force")

    def go_on(self):
        """The end of a pause."""
        with open(os.path.join(self.data, GO_ON), "w", encoding="ascii"):
            pass

    def reached(self, point, pid=r"\d+"):
        """By the worker with that pid, or any."""
        name = point.partition(":")[0]
        return re.search(rf"\[{pid}\] acemq worker .*: kill point {name}$", self.log_since(self.mark), re.M)
