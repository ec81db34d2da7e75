"""A second database made from a dump or by pg_upgrade."""

import contextlib
import os

import processes
from cluster import Database
from managed import ServedDatabase


@contextlib.contextmanager
def second_database(db, settings, template="template0"):
    """A database beside `db`, with these settings for its relay.  Fill it, and call await_fenced()."""
    copy = (ServedDatabase if db.is_plain else Database)(db.cluster, db.name + "_copy")
    db.cluster.sql(f'CREATE DATABASE "{copy.name}" TEMPLATE "{template}"')
    try:
        for name, value in settings.items():
            if db.is_plain:
                copy.environment[name.upper().replace(".", "_")] = str(value)
            else:
                db.cluster.sql(f'ALTER DATABASE "{copy.name}" SET {name} = %s', (str(value),))
        yield copy
    finally:
        copy.drop()


def await_fenced(copy):
    if copy.is_plain:
        copy.serve("postgres")
    copy.await_state("fenced", timeout=60)


@contextlib.contextmanager
def restored_copy(db, settings):
    """Dump `db` and restore it under another name, with these settings.  The copy is fenced."""
    cluster = db.cluster
    options = ["-h", cluster.sockets, "-p", str(cluster.port), "-U", "postgres"]
    dump = os.path.join(processes.new_dir("dump", cluster.user), "dump")
    cluster.run("pg_dump", *options, "-Fc", "-d", db.name, "-f", dump)
    with second_database(db, settings) as copy:
        cluster.run("pg_restore", *options, "--exit-on-error", "-d", copy.name, dump)
        await_fenced(copy)
        yield copy


def pg_upgrade(old, new):
    """From one stopped cluster into another; what pg_upgrade printed."""
    place = processes.new_dir("upgrade", new.user, 0o700)
    old_port, new_port = map(str, processes.free_ports(2))
    return processes.run_as(new.user, [
        os.path.join(new.bin, "pg_upgrade"), "-b", old.bin, "-B", new.bin, "-d", old.data, "-D", new.data,
        "-p", old_port, "-P", new_port, "-s", place, "-U", "postgres"], place, timeout=240)
