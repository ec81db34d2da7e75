"""Settings, warnings and old snapshots of the stores: where the installs agree, and what the manual lists."""

import contextlib
import itertools
import json
import random
import re

import psycopg2
import pytest

from cluster import fetch
from managed import installed_database

pytestmark = pytest.mark.both_installs

SECONDS = "SELECT extract(epoch FROM expires_at - recorded_at)::float8 FROM acemq.idempotency WHERE message_id = 'k'"
SETTINGS = [("lease", "claim", 0.001), ("retention", "confirm", 1)]


@pytest.fixture
def db(install_cluster, install):
    with installed_database(install_cluster, "differences", install) as database:
        yield database


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("setting, call, unit", SETTINGS)
def test_a_number_has_the_unit_of_its_setting(db, setting, call, unit):
    """The extension rounds to that unit."""
    session = db.connect()
    numbers = ["1500", "1500.5", "1500.", "2.25", "15e2", "1.5E+3", "15000e-1"]
    values = {text: float(text) * unit for text in map("".join, itertools.product(["", " ", "+"], numbers, ["", " "]))}
    for value, seconds in {**values, "1.5min": 90, "2 h": 7200, "5min": 300, "1d": 86400, "3000ms": 3}.items():
        found = fetch(session, f"SET acemq.idempotency_{setting} = %s; SELECT acemq.idempotency_{call}('k'); {SECONDS}",
                      (value,))
        assert found == [(pytest.approx(seconds, abs=unit * 0.51),)], value
        session.rollback()
    with pytest.raises(psycopg2.DataError) as refusal:
        fetch(session, f"SET acemq.idempotency_{setting} = 'soon'; SELECT acemq.idempotency_{call}('k')")
    assert refusal.value.pgcode == ("22007" if db.is_plain else "22023")


@pytest.mark.plain_only("only it has the table acemq.settings")
def test_a_stored_time_means_the_same_as_an_argument(db):
    session = db.connect(options="-c timezone=Europe/Berlin")
    short = ["1 s", "1.5 s", "1.0005 s", "24 days", "1 year -359 days", "1 mon -29 days"]
    long = [f"{count} {unit}" for count in range(1, 11) for unit in ("mon", "year", "weeks 100 days")]
    for (setting, call, _), values in zip(SETTINGS, [["1 ms", *short], short + long]):
        for value in values:
            passed = fetch(session, f"SELECT acemq.idempotency_{call}('k', %s); {SECONDS}", (value,))
            session.rollback()
            assert fetch(session, f"UPDATE acemq.settings SET idempotency_{setting} = %s;"
                                  f" SELECT acemq.idempotency_{call}('k'); {SECONDS}", (value,)) == passed, value
            session.rollback()
        assert fetch(session, f"DELETE FROM acemq.settings; SELECT acemq.idempotency_{call}('k'); {SECONDS}") == [
            ({"lease": 300, "retention": 86400}[setting],)]
        session.rollback()


@pytest.mark.long_only
def test_an_older_avro_version_in_another_layout_warns(db):
    rng, session = random.Random(0), db.connect()
    for format_ in "avro", "AVRO", "protobuf":
        versions = {}
        for _ in range(80):
            size = rng.randrange(25)
            schema = {"type": "fixed", "name": "F", "size": size}
            text = ("// a comment\n" + json.dumps(schema, indent=1) if size % 5 == 0 else
                    json.dumps(schema, indent=rng.choice([None, 1, 2]), sort_keys=rng.random() < 0.5))
            text = rng.choice(["", "\ufeff"]) + text.replace("\n", rng.choice(["\n", "\r\n"]))
            same = [version for version, other in list(enumerate(versions.values(), 1))[-20:] if other == size][-1:]
            is_silent = text in versions or same == [len(versions)] or format_ == "protobuf"
            session.notices.clear()
            fetch(session, "SELECT acemq.schema_register(%s, %s, %s)", (format_, format_, text))
            warned = re.findall(r"WARNING.* differs from version (\d+) only in layout", "".join(session.notices))
            assert list(map(int, warned)) == ([] if is_silent else same)
            versions[text] = size
    for text in "{", "[" * 200_000, '"\\u0000"', "1e999999", '"int"':
        assert fetch(session, "SELECT definition FROM acemq.schema_register('odd', 'avro', %s)", (text,)) == [(text,)]


CLAIM, CONFIRM = "acemq.idempotency_claim('k', owner => 'o')", "acemq.idempotency_confirm('k', owner => 'o')"
REGISTER = "(acemq.schema_register('s', 'text', '{}')).schema_version"
ADD, CANCEL = "acemq.schedule_in('1 day', '', 'q', '1', message_id => 'm')", "acemq.outbox_cancel('m')"

# What is selected before the snapshot and after it, the call, and its answer in the extension and the plain install.
OLD_SNAPSHOTS = [
    ("", CLAIM, CLAIM, "in_progress", "40001"),
    ("", CLAIM, CONFIRM, True, "40001"),
    ("", CONFIRM, "acemq.idempotency_confirmed('k')", True, False),
    ("", CLAIM, "acemq.idempotency_forget('k', 'o')", True, False),
    (CLAIM, CONFIRM, CLAIM, "duplicate", "in_progress"),
    (CONFIRM, "; DELETE FROM acemq.idempotency", CLAIM, "claimed", "duplicate"),
    ("", REGISTER.format(1), "(acemq.schema_by_id(1)).id", 1, "AQ001"),
    (REGISTER.format(1), REGISTER.format(2), "(acemq.schema_latest('s')).id", 2, 1),
    ("", REGISTER.format(1), REGISTER.format(1), 1, "40001"),
    ("", REGISTER.format(1), REGISTER.format(2), 2, "40001"),
    ("", ADD, ADD, "m", "40001"),
    ("", ADD, CANCEL, True, False),
    (ADD, CANCEL, CANCEL, False, "40001"),
]


def test_what_was_committed_after_the_snapshot(db):
    session = db.connect()
    session.set_session(isolation_level="REPEATABLE READ")
    for before, after, call, *answers in OLD_SNAPSHOTS:
        db.sql("DELETE FROM acemq.idempotency; DELETE FROM acemq.outbox; DELETE FROM acemq.schema_registry;"
               f" UPDATE acemq.schema_registry_seq SET last_id = 0; SELECT {before}")
        fetch(session, "SELECT 1")
        db.sql(f"SELECT {after}")
        try:
            ((answer,),) = fetch(session, f"SELECT {call}")
        except psycopg2.Error as error:
            answer = error.pgcode
            assert answer != "AQ001" or "try again in a new transaction" in error.diag.message_hint
        session.rollback()
        assert answer == answers[db.is_plain], (before, after, call)


def test_a_claim_behind_a_direct_insert(db):
    fetch(db.connect(), "INSERT INTO acemq.idempotency VALUES ('k', 'CLAIMED', 'ruby', now(), 'infinity')")
    with pytest.raises(psycopg2.errors.LockNotAvailable) if db.is_plain else contextlib.nullcontext():
        assert db.value(f"SET lock_timeout = '50ms'; SELECT {CLAIM}") == "in_progress"
