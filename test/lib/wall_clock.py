"""A clock that a test can set."""

import contextlib
import os
import struct

from preload import build_library, database_with


class WallClock:
    """The server's; see wall_clock.c."""

    def __init__(self):
        self.library = build_library("wall_clock")
        self.path = os.path.join(os.path.dirname(self.library), "offset")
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
    clock = WallClock()
    environment = {"LD_PRELOAD": clock.library, "ACEMQ_TEST_CLOCK": clock.path}
    with database_with(environment, broker, "clocked", heartbeat=600) as db:
        db.clock = clock
        yield db
