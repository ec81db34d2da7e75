"""A key with many messages keeps its order, and does not keep the other keys waiting."""

import json
import time

import pytest

import endpoint_app
from cluster import Database
from consuming import assert_clean, await_effects, call, handler, publish_all
from endpoint_app import ACCEPTED, Answer, App
from receiving import AT_GATE, await_at_gate, closed_gate

pytestmark = pytest.mark.both_installs

BURSTS = [f"{key}.{n}" for key in range(20) for n in range(3)]


def key_of(name: str) -> str:
    return name.partition(".")[0]


def publish(db: Database, names: list[str]) -> None:
    """A name begins with its key, and x stands for none."""
    db.vhost.declare("q")
    publish_all(db, [({} if key_of(name) == "x" else {"key": key_of(name)},
                      {"message_id": name, "headers": None if key_of(name) == "x" else {"ordering-key": key_of(name)}})
                     for name in names])


def assert_ordered_by_key(handled: list[str], sent: list[str]) -> None:
    assert sorted(handled, key=key_of) == sorted(sent, key=key_of)


def posted(db: Database, names: list[str], **options: object) -> list[str]:
    """The order in which one call at a time gets these.  Each must find the earlier ones of its key recorded."""
    recorded = "SELECT count(*) FROM acemq.idempotency WHERE message_id LIKE %s"
    early = []

    def handle(message: dict) -> Answer:
        key, _, place = message["id"].partition(".")
        if key != "x" and db.cluster.sql(recorded, (f"q:{key}.%",), db.name) != [(int(place),)]:
            early.append(message["id"])
        return ACCEPTED

    publish(db, names)
    with App() as app, endpoint_app.endpoint_relay(db, app):
        app.handle = handle
        endpoint_app.define(db, concurrency=1, **options)
        accepted = [message["id"] for message in app.await_accepted(len(names))]
    assert not early
    assert_ordered_by_key(accepted, names)
    return accepted


def test_other_keys_pass_a_message_that_waits_for_a_record(db: Database) -> None:
    assert posted(db, BURSTS) != BURSTS


@pytest.mark.long_only
def test_no_message_passes_another_if_any_failure_stops_the_endpoint(db: Database) -> None:
    assert posted(db, BURSTS, on_error="stop") == BURSTS


@pytest.mark.long_only
def test_a_message_that_lacks_the_named_key_keeps_its_place(db: Database) -> None:
    """Its failure would stop the endpoint."""
    names = [name for start in range(0, 60, 6) for name in (*BURSTS[start:start + 6], f"x.{start}")]
    accepted = posted(db, names, ordered_by="payload:key")
    for place in range(6, len(names), 7):
        assert sorted(accepted[:place]) == sorted(names[:place]) and accepted[place] == names[place]


@pytest.mark.long_only
def test_batches_of_ten_keys_use_all_processes(db: Database) -> None:
    names = [f"{n % 10}.{n}" for n in range(1500)]
    publish(db, names)
    db.sql("""CREATE TABLE effects (n bigserial, id text, pid integer DEFAULT pg_backend_pid());
              CREATE FUNCTION handle(messages acemq.message[]) RETURNS void LANGUAGE plpgsql AS $$
              BEGIN
                  INSERT INTO public.effects (id) SELECT id FROM unnest(messages);
                  PERFORM pg_sleep(0.003 * cardinality(messages));
              END $$""")
    call(db, "consumer_define", "q", "q", "handle", json.dumps({"concurrency": 4, "batch_size": 50}))
    assert_ordered_by_key([effect["id"] for effect in await_effects(db, len(names))], names)
    assert db.value("SELECT count(*) FROM effects GROUP BY pid ORDER BY 1 DESC LIMIT 1") < 0.6 * len(names)


@pytest.mark.parametrize("hot_keys, options", [
    (1, {"prefetch": 20}),
    pytest.param(2, {"prefetch": 20}, marks=pytest.mark.long_only),
    pytest.param(1, {"prefetch": 80, "ordered_by": "payload:key"}, marks=pytest.mark.long_only)])
def test_a_key_behind_the_backlog_of_a_slow_one_gets_a_spare_process(db: Database, hot_keys: int,
                                                                     options: dict) -> None:
    """The broker delivers 80 messages ahead, so it would send the last one only when 320 have been handled."""
    names = [*(f"{n % hot_keys}.{n}" for n in range(400)), "other.0"]
    publish(db, names)
    slow = "PERFORM pg_sleep(0.06) WHERE NOT EXISTS (SELECT FROM public.effects WHERE id = 'other.0');"
    call(db, "consumer_define", "q", "q", handler(db, slow), json.dumps({"concurrency": 4, **options}))
    handled = [effect["id"] for effect in await_effects(db, len(names))]
    assert handled.index("other.0") < 300
    assert_ordered_by_key(handled, names)


@pytest.mark.long_only
def test_a_quick_key_that_has_stalled_does_not_move_into_the_table(db: Database) -> None:
    names = [f"a.{n}" for n in range(400)]
    publish(db, names)
    with closed_gate(db):
        call(db, "consumer_define", "q", "q", handler(db, AT_GATE), json.dumps({"concurrency": 4, "prefetch": 20}))
        await_at_gate(db)
        time.sleep(3)  # longer than a slow key may fill the prefetch
    assert [effect["id"] for effect in await_effects(db, len(names))] == names
    assert_clean(db)
    assert not db.value("SELECT is_called FROM acemq.dead_letter_id_seq")
