"""Beside pgaudit, which managed servers often preload.  The release check runs more tests on such a server."""

import pathlib
import re
import subprocess

import pytest

from checks import await_until
from cluster import bin_dir
from consuming import WAIT, absorbed, await_consumer, calls
from managed import OPERATOR, Relay, current_status, new_cluster, plain_database, relaying_database
from shared_transactions import at_once, share, transactions

pytestmark = pytest.mark.long_only

PAGE = pathlib.Path(__file__).parents[2] / "docs/operating/managed.md"


@pytest.fixture
def audited(monkeypatch, install):
    libraries = subprocess.check_output([f"{bin_dir()}/pg_config", "--pkglibdir"], text=True).strip()
    if not pathlib.Path(libraries, "pgaudit.so").exists():
        pytest.skip("pgaudit is not installed")
    monkeypatch.setenv("ACEMQ_TEST_AUDITED", "1")
    with new_cluster() as cluster:
        yield cluster


@pytest.mark.parametrize("classes", ["none", "all"])
@pytest.mark.parametrize("code", ["", "DECLARE c refcursor; BEGIN OPEN c FOR SELECT 1; END;"], ids=["simple", "cursor"])
def test_calls_share_a_transaction(audited, broker, classes, code):
    audited.configure(pgaudit__log=classes)
    with relaying_database(audited, "shop", broker.vhost()) as db:
        share(db, code)
        at_once(db, range(1, 21))
        await_consumer(db, acked=21, in_flight=0)
        assert (transactions(db), calls(db), absorbed(db)) == ([list(range(1, 21))], 21, 0)


@pytest.mark.plain_only("it is about the role of acemq-relay")
def test_the_manual_keeps_an_idle_relay_out_of_the_audit_log(audited, broker):
    def entries_of_a_run():
        begin = len(audited.log_since())
        with Relay(db, broker.vhost()) as relay:
            await_until(lambda: current_status(db)["state"] == "idle", WAIT)
            relay.stop()
        return audited.log_since()[begin:].count(f"{OPERATOR} LOG:  AUDIT:")

    audited.configure(log_line_prefix="%u ")
    with plain_database(audited, "shop") as db:
        assert entries_of_a_run() > 0
        db.sql(re.search("`(ALTER ROLE relay SET pgaudit.*?)`", PAGE.read_text())[1].replace("relay", OPERATOR))
        assert entries_of_a_run() == 0
