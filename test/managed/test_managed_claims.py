"""outbox_claim() and the claim of acemq-relay take turns, in both installs."""

import psycopg2
import pytest

from cluster import Cluster, fetch
from managed import plain_database

OWN = "SELECT id FROM acemq.outbox_claim(1, relay => 'own')"
PROGRAM = "SELECT id FROM acemq._relay_claim('program', '1 min', 1, 1000, '{}', '{}', NULL)"


@pytest.fixture(params=["extension", "plain"])
def either(request, bare_cluster):
    create = Cluster.database if request.param == "extension" else plain_database
    with create(bare_cluster, "either") as db:
        yield db


@pytest.fixture
def two_rows(either):
    either.sql("SELECT acemq.outbox_add('', 'q' || n, '1') FROM generate_series(1, 2) n")
    return either


def test_outbox_claim_gets_nothing_during_a_claim_of_the_program(two_rows):
    claiming = two_rows.connect()
    assert fetch(claiming, PROGRAM) == [(1,)]
    assert two_rows.sql(OWN) == []
    claiming.rollback()
    assert two_rows.sql(OWN) == [(1,)]


def test_the_program_waits_for_outbox_claim(two_rows):
    claiming = two_rows.connect()
    assert fetch(claiming, OWN) == [(1,)]
    with pytest.raises(psycopg2.errors.LockNotAvailable):
        two_rows.sql(PROGRAM)
    claiming.rollback()
    assert two_rows.sql(PROGRAM) == [(1,)]


def test_a_claim_finds_the_free_rows_behind_a_long_lane(either):
    either.sql("SELECT acemq.outbox_add('', 'q', '1', ordering_key => 'busy') FROM generate_series(1, 3000);"
               "SELECT acemq.outbox_add('', 'q', '1')")
    assert either.sql("SELECT id FROM acemq.outbox_claim(5)") == [(1,), (3001,)]
