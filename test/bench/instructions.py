"""The instructions that the backend of a handler executes for each message of a backlog, counted by callgrind.

Unlike a time, the count does not depend on what else the machine does.  It leaves out the kernel.

acemq-relay sizes its rounds by how long the last one took on the server's clock.  That clock is slowed down more than
callgrind slows the server, so the rounds are as large as on a fast machine.  To see where the instructions go, set
ACEMQ_RUN_DIR to a directory that outlasts the run, and give the file that this prints to callgrind_annotate.
"""

import contextlib
import os
import pathlib
import re
import shutil

import consume
import processes
from checks import await_until
from cluster import Cluster
from figures import figure
from managed import plain_database
from pgbench import QUIET_SETTINGS
from stage import QUEUE, WINDOW, build

# pg_log_backend_memory_contexts() makes another backend call this function.  Callgrind then writes what it has counted.
MARK = "ProcessLogMemoryContextInterrupt"
WRAPPER = """#!/bin/sh
exec valgrind --quiet --vgdb=no --tool=callgrind --callgrind-out-file={folder}/%p \\
    --dump-before={mark} --dump-after={mark} {postgres} "$@"
"""


def restart_under_callgrind(cluster):
    """The folder to which the backends write their counts."""
    folder = processes.new_dir("callgrind", cluster.user)
    processes.write_file(os.path.join(folder, "postgres"),
                         WRAPPER.format(folder=folder, mark=MARK, postgres=os.path.join(cluster.bin, "postgres")),
                         mode=0o755)
    cluster.stop()
    cluster.bin = folder
    cluster.server_environment["LD_PRELOAD"] = build("slow_clock.so")
    cluster.start(timeout=300)
    return pathlib.Path(folder)


def per_message(stage, database, folder, receiving, warm_up, count):
    """Counts between two marks, before each of which the backend has handled all messages and is idle."""
    def handle(messages, total):
        stage.baseline("publish", count=messages, window=WINDOW)
        consume.await_effects(database, total)
        (pid,), = await_until(lambda: database.sql(
            "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND state = 'idle'"
            " AND application_name IN ('acemq handler', '') AND (SELECT count(*) FROM effects) = %s", (total,)), 120)
        database.sql("SELECT pg_log_backend_memory_contexts(%s)", (pid,))
        return pid

    consume.empty_tables(database)
    stage.fresh_queue("quorum")
    with receiving:
        pid = handle(warm_up, warm_up)
        assert handle(count, warm_up + count) == pid, "the handler's session has ended"
        await_until((folder / f"{pid}.4").exists, 120, "the second mark is written")
    profile = folder / f"{pid}.3"
    print(profile)
    return int(re.search(r"^totals: (\d+)", profile.read_text(), re.M).group(1)) / count


def measure(stage):
    if shutil.which("valgrind") is None:
        raise RuntimeError("the package valgrind is not installed")
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(QUIET_SETTINGS | {"fsync": "off"}, preload=None))
        database = stack.enter_context(plain_database(cluster, "instructions"))
        database.is_plain = True
        database.sql(consume.SCHEMA)
        database.sql("VACUUM ANALYZE")
        folder = restart_under_callgrind(cluster)

        def count(receiving, warm_up, messages):
            return [per_message(stage, database, folder, receiving, warm_up, messages)]

        single = count(consume.consumer(stage, database, QUEUE, "handle", consume.GUIDE), 200, 500)
        yield figure("A message", "instructions", single)
        batch = count(consume.consumer(stage, database, QUEUE, "handle_many", consume.BATCHES), 1_500, 2_500)
        arrays = count(consume.array_client(stage, database, QUEUE, 1_000_000), 1_500, 2_500)
        yield figure("A message in a batch", "instructions", batch, arrays)
