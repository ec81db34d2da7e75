"""A second database made from a dump or by pg_upgrade."""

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


def pg_upgrade(old, new):
    """From one stopped cluster into another; what pg_upgrade printed."""
    place = processes.new_dir("upgrade", new.user, 0o700)
    old_port, new_port = map(str, processes.free_ports(2))
    return processes.run_as(new.user, [
        os.path.join(new.bin, "pg_upgrade"), "-b", old.bin, "-B", new.bin, "-d", old.data, "-D", new.data,
        "-p", old_port, "-P", new_port, "-s", place, "-U", "postgres"], place, timeout=240)
