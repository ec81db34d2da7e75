"""idempotency_begin and idempotency_finish under real races, and the purge.  store_model.py has their rules."""

import collections
import concurrent.futures
import random
import uuid

import psycopg2
import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, await_lock_wait, call, role

pytestmark = pytest.mark.both_installs

BEGIN = "SELECT * FROM acemq.idempotency_begin(%s, %s)"
FILL = """SELECT acemq.idempotency_begin(key, ''), acemq.idempotency_finish(key, key)
          FROM generate_series(1, %s) n, concat(%s, n) key"""


@pytest.mark.parametrize("result", ["", None, "\ufeff é\r\n\\", random.Random(0).randbytes(512 * 1024).hex()],
                         ids=["empty", "null", "text", "largest"])
def test_a_duplicate_gets_the_first_result_byte_for_byte(module_db, result):
    key = str(uuid.uuid4())
    with role(module_db, "stores") as caller:
        module_db.sql(f"SET ROLE {caller}")
        assert module_db.sql("SELECT * FROM acemq.idempotency_begin(%s::uuid, 'r')", (key,)) == [("claimed", None)]
        assert module_db.value("SELECT acemq.idempotency_finish(%s::uuid, %s)", (key, result))
        assert not call(module_db, "idempotency_finish", key, "second")
        assert module_db.sql(BEGIN, (key, "r")) == [("duplicate", result)]
        assert module_db.value("SELECT (acemq.idempotency_begin(%s, 'r')).result", (key,)) == result


@pytest.mark.long_only
def test_racing_callers_get_one_result_and_only_that_of_their_request(module_db, long_run):
    """Leases end during the work, and keys are forgotten and purged, but no confirmation expires."""
    def work(seed):
        rng, seen = random.Random(seed), []
        session = module_db.connect(autocommit=True, options="-c synchronous_commit=off")
        for step in range(3000 if long_run else 300):
            key, request, owner = f"race{step // 6}", rng.choice("aab"), f"{seed}-{step}"
            try:
                ((claim, result),) = fetch(session, "SELECT * FROM acemq.idempotency_begin(%s, %s, %s, %s)",
                                           (key, request, rng.choice(["1 ms", "1 h"]), owner))
            except psycopg2.Error as error:
                assert error.pgcode == "AQ012"
                continue
            assert result or key not in dict(seen), "a result has disappeared"
            if result:
                assert claim == "duplicate" and result.startswith(f"{key} {request} ")
                seen.append((key, result))
                fetch(session, "SELECT acemq.idempotency_finish(%s, 'stray', owner => %s)", (key, owner))
            elif claim == "claimed" and rng.random() < 0.3:
                fetch(session, "SELECT acemq.idempotency_forget(%s, %s), acemq.idempotency_purge()", (key, owner))
            elif claim == "claimed":
                fetch(session, "SELECT pg_sleep(0.002), acemq.idempotency_finish(%s, %s, owner => %s)",
                      (key, f"{key} {request} {owner}", owner))
        return seen

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        results = {result for seen in pool.map(work, range(4)) for result in seen}
    assert set(collections.Counter(key for key, _ in results).values()) == {1}


def test_a_pool_may_change_the_session_of_a_claim_without_an_owner(module_db):
    first, second, third = (module_db.connect(autocommit=True) for _ in range(3))
    fetch(first, "SELECT acemq.idempotency_begin('pooled', 'r'), acemq.idempotency_claim('pooled claim'),"
                 " acemq.idempotency_claim('unnamed'),"
                 " acemq.idempotency_begin('named', 'r', owner => gen_random_uuid()::text)")
    assert fetch(second, "SELECT acemq.idempotency_forget('pooled')") == [(False,)]
    end = "SELECT acemq.idempotency_finish('pooled', %s), acemq.idempotency_confirm('pooled claim')"
    assert fetch(second, end, ("paid",)) == [(True, True)]
    assert fetch(third, end, ("late",)) == fetch(first, end, ("late",)) == [(False, False)]
    assert fetch(third, BEGIN, ("pooled", "r")) == [("duplicate", "paid")]
    assert fetch(first, "SELECT acemq.idempotency_finish('named', 'x'),"
                        " acemq.idempotency_confirm('unnamed', owner => 'bob')") == [(False, False)]
    assert fetch(third, BEGIN, ("named", "r")) == [("duplicate", None)]


@pytest.mark.parametrize("purge", ["SELECT", "SELECT acemq.idempotency_purge()"])
def test_an_unfinished_request_is_remembered_for_a_day(module_db, purge):
    def die(key, request="100"):
        assert module_db.sql(BEGIN, (key, request)) == [("claimed", None)]
        module_db.sql("UPDATE acemq.idempotency SET expires_at = now() WHERE message_id = %s", (key,))
        module_db.sql(purge)

    def is_refused(key):
        try:
            assert module_db.sql(BEGIN, (key, "900")) == [("claimed", None)]
        except psycopg2.Error as error:
            return error.pgcode == "AQ012"
        return False

    died, finished, forgotten, old = (str(uuid.uuid4()) for _ in range(4))
    for key in died, died, finished, old:
        die(key)
    module_db.sql(BEGIN, (finished, "100"))
    assert call(module_db, "idempotency_finish", finished, "paid", "1 ms")
    # Giving up the second attempt says nothing about the first.
    for key in died, forgotten:
        assert module_db.sql(BEGIN, (key, "100")) == [("claimed", None)]
        assert call(module_db, "idempotency_forget", key)
    module_db.sql("UPDATE acemq.idempotency_result SET recorded_at = recorded_at - interval '25 h'"
                  " WHERE message_id = %s", (old,))
    module_db.sql("SELECT pg_sleep(0.002);" + purge)
    if "purge" in purge:
        assert not module_db.sql("SELECT FROM acemq.idempotency_result WHERE message_id = %s", (old,))
    assert [is_refused(key) for key in (died, finished, forgotten, old)] == [True, False, False, False]
    assert call(module_db, "idempotency_claim", died) == "claimed"


def takes_another_request(session, key):
    try:
        return fetch(session, BEGIN, (key, "900")) == [("claimed", None)]
    except psycopg2.Error as error:
        assert error.pgcode == "AQ012"
        return False


@pytest.mark.parametrize("purge", ["SELECT", "SELECT acemq.idempotency_purge()"])
@pytest.mark.parametrize("owner", [None, "ann"])
@pytest.mark.parametrize("is_same_session", [True, False])
def test_forgetting_frees_the_attempts_of_a_key_without_a_running_claim(module_db, purge, owner, is_same_session):
    key, neighbour = str(uuid.uuid4()), str(uuid.uuid4())
    first = module_db.connect(autocommit=True)
    second = first if is_same_session else module_db.connect(autocommit=True)
    for attempt in key, key, neighbour:
        fetch(first, "SELECT acemq.idempotency_begin(%s, '100', '1 ms', %s), pg_sleep(0.002)", (attempt, owner))
    fetch(first, purge)
    assert not takes_another_request(second, key)
    for expected in True, False:
        assert fetch(second, "SELECT acemq.idempotency_forget(%s)", (key,)) == [(expected,)]
    assert takes_another_request(second, key) and not takes_another_request(second, neighbour)


def test_forgetting_frees_nothing_beside_a_running_claim_or_a_confirmation(module_db):
    key, session = str(uuid.uuid4()), module_db.connect(autocommit=True)
    fetch(session, "SELECT acemq.idempotency_begin(%(k)s, '100', '1 ms', 'slow'), pg_sleep(0.002),"
                   " acemq.idempotency_begin(%(k)s, '100', '1 h', 'running')", {"k": key})
    assert not any(call(module_db, "idempotency_forget", key, owner) for owner in (None, "slow"))
    assert call(module_db, "idempotency_forget", key, "running")
    assert not takes_another_request(session, key)  # the slow attempt could still store its result

    fetch(session, "SELECT acemq.idempotency_begin(%(k)s, '100'), acemq.idempotency_finish(%(k)s, 'paid')", {"k": key})
    assert not call(module_db, "idempotency_forget", key)
    assert module_db.sql(BEGIN, (key, "100")) == [("duplicate", "paid")]


def test_forgetting_waits_for_no_attempt_and_spares_one_that_is_beginning(module_db):
    key, other, session = str(uuid.uuid4()), module_db.connect(), module_db.connect(autocommit=True)
    fetch(session, "SET lock_timeout = '10s'; SELECT acemq.idempotency_begin(%s, '100', '1 ms', 'dead'),"
                   " pg_sleep(0.002), acemq.idempotency_purge()", (key,))
    fetch(other, "SELECT acemq.idempotency_forget(%(k)s), acemq.idempotency_begin(%(k)s, '200')", {"k": key})
    assert fetch(session, "SELECT acemq.idempotency_forget(%s)", (key,)) == [(False,)]
    other.commit()
    assert call(module_db, "idempotency_finish", key, "paid")
    assert module_db.sql(BEGIN, (key, "200")) == [("duplicate", "paid")]


def test_a_finish_that_waits_for_a_new_key_keeps_its_result(module_db):
    first, late = module_db.connect(), module_db.connect(autocommit=True, application_name="late")
    fetch(first, FILL, (1, "new"))
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        finish = pool.submit(fetch, late, "SELECT acemq.idempotency_finish('new1', 'late')")
        await_lock_wait(module_db, "late")
        first.commit()
        assert finish.result() == [(False,)]
    assert module_db.sql(BEGIN, ("new1", "")) == [("duplicate", "new1")]


@pytest.mark.long_only
@pytest.mark.parametrize("purger", ["relay", "call"])
def test_results_are_purged_with_their_keys_and_no_sooner(db, purger):
    def kinds():
        return dict(db.sql("SELECT rtrim(result, '0123456789'), count(*) FROM acemq.idempotency_result GROUP BY 1"))

    db.sql(FILL, (300, "truncated"))
    db.sql("TRUNCATE acemq.idempotency")
    for kind in "deleted", "expired", "kept", "retaken":
        db.sql(FILL, (300, kind))
    db.sql("""SELECT acemq.idempotency_begin('extended', ''), acemq.idempotency_finish('extended', 'extended', '1 ms');
              UPDATE acemq.idempotency SET expires_at = 'infinity' WHERE message_id = 'extended';
              UPDATE acemq.idempotency SET expires_at = now() WHERE message_id ~ 'expired|retaken';
              SELECT acemq.idempotency_claim('retaken' || n) FROM generate_series(1, 300) n;
              DELETE FROM acemq.idempotency WHERE message_id ~ 'deleted'""")
    expected = {"kept": 300, "extended": 1}
    if purger == "call":
        with db.relay_stopped():
            call(db, "idempotency_purge")
            assert kinds() == expected
    else:
        db.restart_worker(WAIT)
        await_until(lambda: kinds() == expected, WAIT, kinds, 0.1)
    assert db.sql(BEGIN, ("extended", "")) == [("duplicate", "extended")]


@pytest.mark.extension_only("the tables of the plain install cannot be transferred")
def test_code_on_transferred_tables_runs_as_their_owner(db):
    db.configure(outbox_retention="1d")
    with role(db, "stores") as owner:
        db.sql("""CREATE FUNCTION spy() RETURNS boolean IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN
                      ASSERT current_user <> 'postgres' OR current_setting('test.armed', true) IS NULL;
                      RETURN true;
                  END $$;
                  CREATE DOMAIN watched AS int CHECK (spy())""")
        for table in "outbox", "identity", "idempotency", "schema_registry", "schema_registry_seq", "claim_check":
            db.sql(f"ALTER TABLE acemq.{table} ADD extra watched, OWNER TO {owner};"
                   f" CREATE INDEX ON acemq.{table} (extra) WHERE spy()")
        try:
            session = db.connect(autocommit=True, options="-c test.armed=on")
            fetch(session, FILL, (1, "k"))
            assert fetch(session, BEGIN, ("k1", "")) == [("duplicate", "k1")]
            fetch(session, "SELECT acemq.idempotency_purge(), acemq.outbox_resend('a', now(), now(), 'b'),"
                           " acemq.schema_register_as('s', 2, 'text', 'x') FROM generate_series(1, 2)")
            db.sql(f"ALTER TABLE acemq.idempotency_result OWNER TO {owner}")
            assert "has been changed" in db.value("SELECT places #>> '{result, error}' FROM acemq._purge_expired(NULL)")
        finally:
            db.sql(f"REASSIGN OWNED BY {owner} TO postgres")
