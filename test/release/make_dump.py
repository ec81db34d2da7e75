#!/usr/bin/python3
"""Write dumps/VERSION.sql: billing.sql and shop.sql as the installed release stores them.  Run once per release."""

import os
import pathlib
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "lib"))

from cluster import Cluster  # noqa: E402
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
    client(db, "psql", "-X", "-v", "ON_ERROR_STOP=1", "-f", path)


def create_roles(cluster):
    for access in PRIVILEGE_SETS + SETS_SINCE_0_2_0:
        cluster.sql(f"CREATE ROLE had_{access} LOGIN")


def main():
    with Broker() as broker, Cluster({"acemq.max_attempts": 1, "acemq.origin": "shop"}) as cluster:
        create_roles(cluster)
        cluster.configure(acemq__url=broker.vhost().url(password=broker.password))
        with cluster.database("shop") as db:
            run_script(db, DUMPS / "billing.sql")
            run_script(db, DUMPS / "shop.sql")
            version = db.value("SELECT extversion FROM pg_extension WHERE extname = 'acemq'")
            # Older minor releases of psql do not know \restrict.
            lines = [line for line in client(db, "pg_dump").splitlines(keepends=True)
                     if not line.startswith(("\\restrict", "\\unrestrict", "--", "\n"))]
            (DUMPS / f"{version}.sql").write_text("".join(lines))


if __name__ == "__main__":
    main()
