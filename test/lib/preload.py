"""Servers and relays that run with one of this folder's C files in LD_PRELOAD."""

import contextlib
import os
import subprocess

import managed
import processes


def build_library(name):
    directory = processes.new_dir(name)
    os.chmod(directory, 0o755)
    library = os.path.join(directory, f"{name}.so")
    source = os.path.join(os.path.dirname(os.path.abspath(__file__)), f"{name}.c")
    subprocess.run(["cc", "-Wall", "-Wextra", "-Werror", "-O1", "-shared", "-fPIC", "-o", library, source], check=True)
    return library


@contextlib.contextmanager
def database_with(environment, broker, name, **settings):
    """Like the fixture `db`, with these environment variables for the server and the relays."""
    vhost, cluster = broker.vhost(), managed.new_cluster()
    cluster.server_environment = environment
    with cluster, managed.relaying_database(cluster, name, vhost, **settings) as db:
        if db.is_plain:
            db.environment.update(environment)
            db.restart_worker(60)
        yield db
    broker.delete_vhost(vhost)


def preempted_database(broker, ms):
    """See preemption.c."""
    environment = {"LD_PRELOAD": build_library("preemption"), "ACEMQ_TEST_PREEMPT_MS": str(ms)}
    return database_with(environment, broker, "preempted")
