"""A server of its own whose library has kill points (core/host/kill_points.h).

The library is built with -DACEMQ_KILL_POINTS, and so that few ordering keys are
many (bgworker/relay/relay_keys.c), and installed beside links to the
files of the chosen server; the programs themselves are copies, because a
server finds its files relative to where its program really is.  Nothing that is
installed is touched.

May depend on: test/lib/checks.py, test/lib/cluster.py, test/lib/processes.py.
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

_TOP = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..")
_PG_CONFIG = os.environ.get("PG_CONFIG", "pg_config")
_PROGRAMS = ("initdb", "postgres")
REACHED, GO_ON = "acemq_kill_point.reached", "acemq_kill_point.go_on"


def names():
    """Of all kill points."""
    with open(os.path.join(_TOP, "core", "host", "kill_points.h"), encoding="ascii") as header:
        return re.findall(r"^\tX\(\w+, \"(\w+)\"\)", header.read(), re.M)


def _pg_config(what):
    return subprocess.run([_PG_CONFIG, what], check=True, capture_output=True, text=True).stdout.strip()


def _link_all(source, target):
    """What is in the directory, linked, except for what we install ourselves."""
    os.makedirs(target, exist_ok=True)
    for name in os.listdir(source):
        if name.startswith("acemq"):
            continue
        if name == "extension":
            _link_all(os.path.join(source, name), os.path.join(target, name))
        elif name != "bitcode":
            os.symlink(os.path.join(source, name), os.path.join(target, name))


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
    root, tree = processes.new_dir("killable"), processes.new_dir("killable-build")
    _build(tree)
    bin_dir, library_dir, share_dir = (_pg_config(what) for what in ("--bindir", "--pkglibdir", "--sharedir"))
    os.makedirs(root + bin_dir)
    for program in _PROGRAMS:
        shutil.copy2(os.path.join(bin_dir, program), root + bin_dir)
    _link_all(library_dir, root + library_dir)
    _link_all(share_dir, root + share_dir)
    subprocess.run(["make", "-s", "-C", tree, "install", f"PG_CONFIG={_PG_CONFIG}",
                    "--assume-old=managed/acemq-relay", "--assume-old=install-relay",  # it has no kill points
                    f"DESTDIR={root}"], check=True)
    return root + bin_dir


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
