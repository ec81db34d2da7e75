#!/usr/bin/env python3
"""Keep what the installed release stores, for the upgrade tests of later ones.  Run once per release.

dumps/VERSION.sql is a database with returns.sql, billing.sql and shop.sql, and dumps/plain-VERSION.sql.gz one with
returns.sql and managed_shop.sql.  The latter is compressed, because it holds the text of every function.
"""

import gzip
import os
import pathlib
import subprocess
import sys

import pytest

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "lib"))

import processes  # noqa: E402
from checks import await_until  # noqa: E402
from cluster import Cluster  # noqa: E402
from managed import OWNER, Relay, plain_database, script  # noqa: E402
from rabbit import Broker  # noqa: E402

DUMPS = HERE / "dumps"
PRIVILEGE_SETS = ("producer", "stores", "operator", "tables", "backup")
SETS_SINCE_0_2_0 = ("consumer", "topology", "requester", "tester", "admin")


def client(db, program, *arguments):
    """Run one of PostgreSQL's client programs on the database; its output."""
    done = subprocess.run([f"{db.cluster.bin}/{program}", *arguments], capture_output=True, text=True, check=False,
                          env={**os.environ, **db.cluster.environment(db.name)}, timeout=120)
    assert done.returncode == 0, done.stderr
    return done.stdout


def run_script(db, path):
    """Run the file, and wait until its backend has ended.  psql does not, and a restore's fence lifts only then."""
    client(db, "psql", "-X", "-v", "ON_ERROR_STOP=1", "-f", path)
    await_until(lambda: not db.cluster.sql("SELECT pid FROM pg_stat_activity WHERE application_name = 'psql'"
                                           " AND datname = %s", (db.name,)), what="the session of psql has ended")


def create_roles(cluster):
    for access in PRIVILEGE_SETS + SETS_SINCE_0_2_0:
        cluster.sql(f"CREATE ROLE had_{access} LOGIN")


def plain_dump(release):
    """The path of an unpacked copy of that release's dump of the plain install."""
    if not DUMPS.exists():
        pytest.skip("the source archive has no dumps")
    path = pathlib.Path(processes.new_dir("dump"), f"plain-{release}.sql")
    path.write_bytes(gzip.decompress((DUMPS / f"{path.name}.gz").read_bytes()))
    return path


def dump_of(db):
    # Older minor releases of psql do not know \restrict.
    lines = [line for line in client(db, "pg_dump").splitlines(keepends=True)
             if not line.startswith(("\\restrict", "\\unrestrict", "--", "\n"))]
    return "".join(lines).encode()


def main():
    with Broker() as broker, Cluster({"acemq.max_attempts": 1, "acemq.origin": "shop"}) as cluster:
        create_roles(cluster)
        cluster.configure(acemq__url=broker.vhost().url(password=broker.password))
        with cluster.database("shop") as db:
            run_script(db, DUMPS / "returns.sql")
            run_script(db, DUMPS / "billing.sql")
            run_script(db, DUMPS / "shop.sql")
            version = db.value("SELECT extversion FROM pg_extension WHERE extname = 'acemq'")
            (DUMPS / f"{version}.sql").write_bytes(dump_of(db))
        with plain_database(cluster, "shop", install=False) as db:
            cluster.sql(script(), dbname=db.name, user=OWNER)
            db.sql("SELECT acemq.grant_access('had_operator', 'operator'),"
                   " acemq.grant_access('had_consumer', 'consumer')")
            vhost = broker.vhost()
            with Relay(db, vhost, PGUSER="had_operator"), Relay(db, vhost, command="consume", PGUSER="had_consumer"):
                client(db, "psql", "-X", "-v", "ON_ERROR_STOP=1", "-U", OWNER, "-f", DUMPS / "returns.sql")
            client(db, "psql", "-X", "-v", "ON_ERROR_STOP=1", "-U", OWNER, "-f", DUMPS / "managed_shop.sql")
            (DUMPS / f"plain-{version}.sql.gz").write_bytes(gzip.compress(dump_of(db), mtime=0))


if __name__ == "__main__":
    main()
