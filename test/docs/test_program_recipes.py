"""The recipes that are programs outside the database run as printed."""

import os
import subprocess

import pytest

from managed import Relay, create_roles, plain_database
from pages import program


@pytest.mark.long_only
@pytest.mark.plain_only("only acemq-relay logs in to the database")
def test_the_relay_logs_in_with_each_new_token(cluster, broker, tmp_path):
    """A script stands in for aws, and the token is the role's password."""
    (tmp_path / "aws").write_text('#!/bin/sh\necho "$TOKEN"\n')
    (tmp_path / "aws").chmod(0o755)
    file = str(tmp_path / "pgpass")

    def rotate(signature):
        token = f"db.example:5432/?Action=connect&DBUser=relay&X-Amz-Signature=%2F{signature}"
        cluster.sql("ALTER ROLE relay PASSWORD %s", (token,))
        subprocess.run(["sh", "-c", program("managed.md", "sh", "aws")], check=True,
                       env={"PATH": f"{tmp_path}:{os.environ['PATH']}", "TOKEN": token, "PGPASSFILE": file})

    create_roles(cluster)
    vhost = broker.vhost()
    cluster.sql("CREATE ROLE relay LOGIN")
    try:
        with plain_database(cluster, "tokens") as db:
            db.sql("SELECT acemq.grant_access('relay', 'operator'), acemq.declare_queue('q')")
            rotate("first")
            with Relay(db, vhost, PGHOST="127.0.0.1", PGUSER="relay", PGPASSFILE=file) as relay:
                assert "password" in subprocess.run(
                    [relay.argv[0], "check"], env=dict(relay.environment, PGPASSFILE=file + ".none"), text=True,
                    stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60).stdout
                for signature in ("second", "third"):
                    db.sql("SELECT acemq.outbox_add('', 'q', '1')")
                    db.sql("SELECT acemq.outbox_sweep('60 s')")
                    rotate(signature)
                    db.sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'relay'")
        assert vhost.count("q") >= 2
    finally:
        cluster.sql("DROP ROLE relay")
