"""A schema check that takes long concerns only its own message, and holds up no other endpoint."""

import contextlib
import json

import pytest

from checks import await_until
from consuming import await_consumer, call, consumer, publish, publish_all
from endpoint_app import ROLE, dead_letters, define, endpoint_relay
from pooler import PgBouncer

pytestmark = pytest.mark.both_installs

# Each item fits only the last branch.  So SLOW is valid, and takes 120 million divisions.
SCHEMA = {"properties": {"numbers": {"items": {"anyOf": [{"multipleOf": n} for n in range(2, 402)]}}}}
SLOW = {"numbers": [401] * 300_000}
QUICK = {"numbers": [2]}

CONNECTIONS = f"""FROM pg_stat_activity WHERE datname = current_database() AND usename = '{ROLE}'
                  AND application_name = 'acemq handler'"""
CHECKING = f"{CONNECTIONS} AND state = 'active' AND clock_timestamp() - query_start > '200 ms'"


@pytest.fixture(autouse=True)
def schema(db):
    call(db, "schema_register_as", "counted", 1, "json-schema", json.dumps(SCHEMA))
    yield
    db.sql(f"SELECT pg_terminate_backend(pid) {CONNECTIONS}")  # or a check would outlast the test


def send(db, queue, *names):
    publish_all(db, [(SLOW if name == "slow" else QUICK, {"type": "counted", "message_id": name}) for name in names],
                queue)


def await_checks(db, count):
    await_until(lambda: db.value(f"SELECT count(*) {CHECKING}") == count, what=f"{count} long checks run")


def accepted(app, name):
    return [message["id"] for message in app.accepted if message["consumer"] == name]


@pytest.mark.parametrize("options", [
    {"max_attempts": 1},
    pytest.param({"max_attempts": 2, "concurrency": 4}, marks=pytest.mark.long_only),
    pytest.param({"max_attempts": 2, "ordered_by": "routing_key", "on_error": "dead_letter"},
                 marks=pytest.mark.long_only)], ids=["plain", "parallel", "ordered"])
def test_a_slow_check_fails_only_its_own_message(db, app, relay, options):
    define(db, timeout="1 s", retry_delay="10 ms", **options)

    # After quick answers, the relay has several messages checked together.
    before = [f"m{n}" for n in range(30)]
    send(db, "q", *before)
    app.await_accepted(30)
    with relay.frozen():
        send(db, "q", "a", "b", "slow", "c", "d")
    await_until(lambda: dead_letters(db), 30)
    await_consumer(db, acked=34, wait=30)

    (letter,) = dead_letters(db).values()
    assert (letter["message_id"], letter["attempts"]) == ("slow", options["max_attempts"])
    assert "the check against its schema took longer than the timeout" in letter["error"]
    assert sorted(accepted(app, "q")) == sorted([*before, *"abcd"])
    assert {request.message["attempt"] for request in app.posts()} == {1}
    if "ordered_by" in options:
        assert accepted(app, "q") == [*before, *"abcd"]


@pytest.mark.parametrize("count", [1, pytest.param(4, marks=pytest.mark.long_only)])
def test_other_endpoints_go_on_while_a_check_runs(db, app, relay, count):
    stuck = [f"stuck{n}" for n in range(count)]
    for name in [*stuck, "other"]:
        define(db, name, timeout="10 min")
    with relay.frozen():
        for name in stuck:
            send(db, name, "slow")
        send(db, "other", "checked")
    await_checks(db, count)
    send(db, "other", "later")
    publish(db, {}, "other", message_id="unchecked")
    await_consumer(db, "other", acked=3, wait=20)
    assert accepted(app, "other") == ["checked", "later", "unchecked"]
    assert db.value(f"SELECT count(*) {CHECKING}") == count
    assert db.value(f"SELECT count(*) {CONNECTIONS}") == count + 1
    assert relay.stop() == 0


@pytest.mark.long_only
def test_a_long_check_within_the_timeout_passes_and_leaves_one_connection(db, app, relay):
    for name in "q", "other":
        define(db, name, timeout="10 min")
    publish(db, {"numbers": [401] * 20_000}, type="counted", message_id="long")
    await_checks(db, 1)
    send(db, "other", "beside")
    await_consumer(db, acked=1, retried=0, last_error=None)
    assert [message["id"] for message in app.accepted] == ["beside", "long"]
    await_until(lambda: db.value(f"SELECT count(*) {CONNECTIONS}") == 1)


@pytest.mark.long_only
def test_a_series_of_long_checks_opens_only_one_further_connection(db, app, relay):
    define(db)
    seen = set()
    publish_all(db, [({"numbers": [401] * 3000, "text": "x" * 140_000}, {"type": "counted", "message_id": f"m{n}"})
                     for n in range(6)])
    await_until(lambda: seen.update(db.sql(f"SELECT pid {CONNECTIONS}")) or len(app.accepted) == 6)
    assert len(seen) <= 2


@pytest.mark.long_only
@pytest.mark.parametrize("function", ["pg_cancel_backend", "pg_terminate_backend"])
def test_a_check_that_somebody_else_ends_costs_no_attempt(db, app, relay, function):
    define(db, timeout="10 min", max_attempts=1)
    send(db, "q", "slow")
    await_checks(db, 1)
    first = db.value(f"SELECT pid {CHECKING}")
    db.sql(f"SELECT {function}(%s)", (first,))
    await_until(lambda: db.sql(f"SELECT {CHECKING} AND pid <> %s", (first,)))
    assert dead_letters(db) == {} and consumer(db)["retried"] == 0


@pytest.mark.long_only
def test_large_payloads_whose_checks_are_slow_only_together_are_not_cancelled(db, app, relay):
    define(db, concurrency=32)
    mark = db.cluster.log_mark()
    payload = {"numbers": [401] * 500, "text": "x" * 140_000}
    with relay.frozen():
        publish_all(db, [(payload, {"type": "counted", "message_id": f"m{n}"}) for n in range(32)])
    await_consumer(db, acked=32, retried=0)
    assert "statement timeout" not in db.cluster.log_since(mark)


@pytest.mark.long_only
def test_slow_checks_behind_a_pooler(db, app):
    pooler = PgBouncer(db.cluster, db.cluster.sockets, ROLE)
    with contextlib.closing(pooler), endpoint_relay(db, app, **pooler.environment()):
        pooler.restart()
        define(db, timeout="8 s", max_attempts=1)
        define(db, "other")
        send(db, "q", "slow", "after")
        names = [f"m{n}" for n in range(100)]
        send(db, "other", *names)
        app.await_accepted(100)
        assert accepted(app, "other") == names and dead_letters(db) == {}
        await_consumer(db, acked=1, dead_lettered=1)


@pytest.mark.long_only
def test_without_a_further_connection_the_others_wait_and_lose_nothing(db, app, relay):
    define(db, timeout="4 s", max_attempts=1)
    define(db, "other", max_attempts=1)
    send(db, "q", "slow")
    await_checks(db, 1)
    db.sql(f"ALTER ROLE {ROLE} CONNECTION LIMIT 2")
    try:
        send(db, "other", "waiting")
        assert "too many connections" in await_consumer(db, "other", acked=1)["last_error"]
    finally:
        db.sql(f"ALTER ROLE {ROLE} CONNECTION LIMIT -1")
    assert list(await_until(lambda: dead_letters(db))) == ["slow"]
