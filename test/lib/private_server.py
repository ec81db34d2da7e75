#!/usr/bin/env python3
"""A copy of the files of the server that PG_CONFIG names, so that acemq can be installed without changing the system.

    test/lib/private_server.py DIRECTORY

makes a copy without acemq, and prints the path of its pg_config.  Each file keeps its full path below the directory,
so `make install DESTDIR=DIRECTORY` installs into the copy.
"""

import os
import shutil
import subprocess
import sys

import processes
from cluster import Cluster

# The programs find these relative to their own place.  They resolve symbolic links first, so links would not do.
COPIED = ("--bindir", "--pkglibdir", "--sharedir", "--includedir", "--includedir-server")
NOT_NEEDED = ("bitcode", "locale", "man")


def ask(pg_config: str, option: str) -> str:
    return subprocess.check_output([pg_config, option], text=True).strip()


class PrivateServer:
    def __init__(self, prefix: str = "", with_acemq: bool = True) -> None:
        original = os.environ.get("PG_CONFIG", "pg_config")
        left_out = NOT_NEEDED if with_acemq else (*NOT_NEEDED, "acemq*")
        self.prefix = prefix or processes.new_dir("server")
        for source in sorted(ask(original, option) for option in COPIED):
            if not os.path.exists(self.prefix + source):
                shutil.copytree(source, self.prefix + source, ignore=shutil.ignore_patterns(*left_out), symlinks=True)
        self.bin = self.prefix + ask(original, "--bindir")
        self.pg_config = self.bin + "/pg_config"
        self.library = ask(self.pg_config, "--pkglibdir") + "/acemq.so"
        self.extensions = ask(self.pg_config, "--sharedir") + "/extension"
        if not all(path.startswith(os.path.realpath(self.prefix)) for path in (self.library, self.extensions)):
            raise RuntimeError(f"a copy of the server of {original} still uses the original's files")

    def cluster(self, **arguments: object) -> Cluster:
        """A cluster of this server, to be used as a context manager."""
        cluster = Cluster(**arguments)
        cluster.bin = self.bin
        return cluster


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    print(PrivateServer(os.path.abspath(sys.argv[1]), with_acemq=False).pg_config)
