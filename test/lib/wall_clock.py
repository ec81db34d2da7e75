"""A clock that a test can set."""

import contextlib
import os
import struct
import subprocess

import managed
import processes


class WallClock:
    """The server's; see wall_clock.c."""

    def __init__(self):
        directory = processes.new_dir("clock")
        os.chmod(directory, 0o755)
        self.library = os.path.join(directory, "wall_clock.so")
        self.path = os.path.join(directory, "offset")
        source = os.path.join(os.path.dirname(os.path.abspath(__file__)), "wall_clock.c")
        subprocess.run(["cc", "-Wall", "-Wextra", "-Werror", "-O1", "-shared", "-fPIC", "-o", self.library, source],
                       check=True)
        with open(self.path, "wb") as file:
            file.write(bytes(8))
        os.chmod(self.path, 0o644)

    def set(self, seconds):
        """So far from the real one."""
        with open(self.path, "r+b") as file:
            file.write(struct.pack("q", seconds * 10 ** 6))


@contextlib.contextmanager
def clocked_database(broker):
    """Like the fixture `db`, and db.clock is the clock of the server and of the relays."""
    clock, vhost, cluster = WallClock(), broker.vhost(), managed.new_cluster()
    cluster.server_environment = {"LD_PRELOAD": clock.library, "ACEMQ_TEST_CLOCK": clock.path}
    with cluster, managed.relaying_database(cluster, "clocked", vhost, heartbeat=600) as db:
        db.clock = clock
        if db.is_plain:
            db.environment.update(cluster.server_environment)
            db.restart_worker(60)
        yield db
    broker.delete_vhost(vhost)
