"""The builds that a measurement runs: this checkout's, and optionally another one to compare it with.

If ACEMQ_OLD_RELAY names another acemq-relay, that program runs too, on the script that it prints.  Its figures are
then a row's last baseline.  ACEMQ_OLD_SOURCE does the same for the extension, and names another source tree.
"""

import contextlib
import dataclasses
import os
import subprocess
from collections.abc import Iterator

import managed
from cluster import Cluster, Database
from pgbench import QUIET_SETTINGS
from private_server import PrivateServer


@dataclasses.dataclass
class Release:
    database: Database
    program: str


def programs() -> dict[str, str]:
    old = os.environ.get("ACEMQ_OLD_RELAY")
    return {"new": managed.program()} | ({"old": old} if old else {})


def install(cluster: Cluster, name: str, program: str) -> Database:
    """A new database with the plain SQL install of that program."""
    managed.create_roles(cluster)
    cluster.sql(f"CREATE DATABASE {name} OWNER {managed.OWNER}")
    cluster.sql(subprocess.check_output([program, "sql"], text=True), dbname=name, user=managed.OWNER)
    database = managed.PlainDatabase(cluster, name)
    database.sql("SELECT acemq.grant_access(%s, 'operator')", (managed.OPERATOR,))
    return database


@contextlib.contextmanager
def on_one_server() -> Iterator[dict[str, Release]]:
    """The server allows no prepared transactions, so that commits wake the relay."""
    with Cluster(QUIET_SETTINGS, preload=None) as cluster:
        yield {name: Release(install(cluster, f"bench_{name}", program), program)
               for name, program in programs().items()}


@contextlib.contextmanager
def extension_servers() -> Iterator[dict[str, Cluster]]:
    """A server can load only one build of the library, so each has its own."""
    with contextlib.ExitStack() as stack:
        servers = {"new": stack.enter_context(Cluster(QUIET_SETTINGS))}
        if source := os.environ.get("ACEMQ_OLD_SOURCE"):
            old = PrivateServer(with_acemq=False)
            subprocess.run(["make", "-s", "-j2", "-C", source, f"PG_CONFIG={old.pg_config}", "install"], check=True)
            servers["old"] = stack.enter_context(old.cluster(settings=QUIET_SETTINGS))
        yield servers
