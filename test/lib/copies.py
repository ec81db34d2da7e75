"""A second database made from a dump."""

import contextlib
import os

import processes


@contextlib.contextmanager
def restored_copy(db, settings):
    """Dump `db` and restore it under another name, with these settings.  The copy is fenced."""
    cluster = db.cluster
    options = ["-h", cluster.sockets, "-p", str(cluster.port), "-U", "postgres"]
    dump = os.path.join(processes.new_dir("dump", cluster.user), "dump")
    cluster.run("pg_dump", *options, "-Fc", "-d", db.name, "-f", dump)
    with cluster.database(db.name + "_copy", settings, extensions=()) as copy:
        cluster.run("pg_restore", *options, "--exit-on-error", "-d", copy.name, dump)
        copy.await_state("fenced", timeout=60)
        yield copy
