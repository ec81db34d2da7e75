"""Answers of a real broker that are easy to misread, the ladder's punctuality, and counts after changes by hand."""

import base64
import hashlib
import hmac
import json
import time

import pika
import pytest

import ladder
from checks import await_empty_outbox, await_until
from managed import relaying_database

SIGNING_KEY = "signing-key-of-the-test"


@pytest.fixture
def by_headers(db):
    """A queue that gets what goes to exchange h with the header go = yes."""
    db.vhost.declare_exchange("h", "headers")
    queue = db.vhost.declare("wanted", x_queue_type="quorum")
    with db.vhost.channel() as channel:
        channel.queue_bind(queue, "h", "", {"go": "yes"})
    return queue


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("second_body", ['"B"', '"A"'])
def test_a_return_is_not_matched_to_another_row_with_its_id(db, by_headers, second_body):
    db.sql("""SELECT acemq.outbox_add('h', 'k', '0', headers => '{"go": "yes"}')""")
    db.vhost.get(by_headers, 30)
    await_empty_outbox(db, 20)
    db.sql("""SELECT acemq.outbox_add('h', 'k', %s, headers => '{"go": "no"}',
                  message_id => acemq.outbox_add('h', 'k', '"A"', headers => '{"go": "yes"}'))""", (second_body,))
    left = "SELECT headers ->> 'go', attempts > 0 FROM acemq.outbox"
    await_until(lambda: db.sql(left) == [("no", True)], 15, lambda: db.sql(left))
    assert [message.headers["go"] for message in db.vhost.drain(by_headers)] == ["yes"]


def test_a_return_is_not_matched_to_another_scheduled_message_with_its_id(db, by_headers):
    ladder.await_consuming(db)
    ladder.put_all(db.vhost, [{"exchange": "h", "message_id": "same", "more": ladder.header("go", b"S", go)}
                              for go in ["yes", "no"] * 5])
    assert [message.headers["go"] for message in db.vhost.drain("acemq.schedule.10s", 5)] == ["no"] * 5
    assert len(db.vhost.drain(by_headers, 5)) == 5


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("sender", ["relay", "scheduler"])
def test_a_direct_reply_is_sent_once(db, sender):
    requests, replies = db.vhost.declare("requests"), []
    ladder.await_consuming(db)
    with db.vhost.channel() as channel:
        channel.basic_consume("amq.rabbitmq.reply-to", lambda *delivery: replies.append(delivery[3]), auto_ack=True)
        channel.basic_publish("", requests, b"", pika.BasicProperties(reply_to="amq.rabbitmq.reply-to"))
        address = db.vhost.get(requests).properties.reply_to
        if sender == "relay":
            db.sql("SELECT acemq.outbox_add('', %s, '42')", (address,))
            await_empty_outbox(db, 20)
        else:
            ladder.put(db.vhost, exchange="", routing_key=address, body=b"42")
            await_until(lambda: ladder.counters(db) == (0, 1, 0), what=lambda: ladder.counters(db))
        await_until(lambda: channel.connection.process_data_events() or replies, what="the reply arrives")
    assert replies == [b"42"] and db.status()["failed"] == 0


def token(expires_at):
    """A JWT that allows everything."""
    def encoded(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    claims = {"sub": "app", "aud": ["rabbitmq"], "exp": expires_at,
              "scope": [f"rabbitmq.{right}:*/*/*" for right in ("configure", "read", "write")]}
    signed = b".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "HS256", "kid": "test"}, claims))
    return (signed + b"." + encoded(hmac.digest(SIGNING_KEY.encode(), signed, hashlib.sha256))).decode()


@pytest.fixture
def oauth(broker):
    """The broker takes tokens as well as passwords."""
    broker.ensure_running()
    broker.ctl("eval", """
        App = rabbitmq_auth_backend_oauth2,
        {ok, _} = application:ensure_all_started(App),
        Key = #{<<"alg">> => <<"HS256">>, <<"kty">> => <<"MAC">>, <<"value">> => <<"%s">>},
        application:set_env(App, resource_server_id, <<"rabbitmq">>),
        application:set_env(App, key_config, [{signing_keys, #{<<"test">> => {map, Key}}}]),
        application:set_env(rabbit, auth_backends, [rabbit_auth_backend_internal, rabbit_auth_backend_oauth2]).
        """ % SIGNING_KEY)
    yield
    broker.ctl("eval", "application:set_env(rabbit, auth_backends, [rabbit_auth_backend_internal]),"
                       " application:stop(rabbitmq_auth_backend_oauth2).")


@pytest.mark.long_only
def test_an_expired_token_costs_no_attempt(oauth, db):
    queue = db.vhost.declare("events", exchange="orders")
    expires_at = int(time.time()) + 8
    db.configure(password_file=db.cluster.secret_file("token", token(expires_at)))
    db.await_state("idle")
    ladder.await_consuming(db)
    db.cluster.secret_file("token", token(expires_at + 3600))
    await_until(lambda: time.time() > expires_at + 1, 20, "the first token has expired")

    ids = [one for (one,) in db.sql("SELECT acemq.outbox_add('orders', 'k', '1') FROM generate_series(1, 17)")]
    assert [message.properties.message_id for message in db.vhost.drain(queue, 17, 20)] == ids
    assert db.status()["failed"] == 0
    scheduled = ladder.put(db.vhost)
    assert db.vhost.get(queue, 20).properties.message_id == scheduled
    assert ladder.counters(db)[0] == 0, "it took no detour"


@pytest.mark.long_only
@pytest.mark.parametrize("source", ["outbox", "another service"])
def test_the_ladder_is_never_early(db, source):
    queue = db.vhost.declare("events", exchange="orders")
    ladder.await_consuming(db)
    with db.vhost.collect(queue) as collector:
        dues = [ladder.in_ms(n / 100) for n in range(300)]
        if source == "outbox":
            db.sql("SELECT acemq.schedule_at(to_timestamp(due / 1000.0), 'orders', 'k', due::text, via => 'ladder')"
                   " FROM unnest(%s) due", (dues,))
        else:
            ladder.put_all(db.vhost, [{"due": due, "body": str(due).encode()} for due in dues])
        messages = collector.wait(len(dues), 30)
    to_wall_clock = -time.monotonic() + time.time()
    assert sorted(int(message.body) for message in messages) == dues
    assert min(message.at + to_wall_clock - int(message.body) / 1000 for message in messages) >= 0


def counts(db):
    """(pending, retired), or None while status does not claim them to be exact."""
    status = db.status()
    return None if status["pending_approximate"] else (status["pending"], status["retired"])


@pytest.mark.long_only
@pytest.mark.parametrize("statement, expected", [
    ("DELETE FROM acemq.outbox", (0, 0)),
    ("DELETE FROM acemq.outbox WHERE id > 15", (15, 0)),
    ("TRUNCATE acemq.outbox", (0, 0)),
    ("UPDATE acemq.outbox SET retired_at = now() WHERE id > 15", (15, 5)),
    ("INSERT INTO acemq.outbox (exchange, routing_key, body) VALUES ('orders', 'k', '1')", (21, 0))])
def test_counts_follow_changes_by_hand(install_cluster, statement, expected):
    with relaying_database(install_cluster, "by_hand") as db:
        await_until(lambda: counts(db) == (0, 0), 30, "the empty table is counted")
        db.sql("SELECT acemq.outbox_add('orders', 'k', '1') FROM generate_series(1, 20)")
        assert counts(db) == (20, 0)
        db.sql(statement)
        assert counts(db) in (None, expected)
        await_until(lambda: counts(db) == expected, 30, lambda: db.status())


def test_a_row_deleted_in_flight_is_subtracted_once(db, broker):
    queue = db.vhost.declare("work")
    db.sql("SELECT acemq.schedule_in('1 h', '', 'work', '1') FROM generate_series(1, 5)")
    with broker.suspended_queue(db.vhost, queue):
        db.sql("SELECT acemq.outbox_add('', 'work', '1')")
        await_until(lambda: db.status()["in_flight"] == 1, what="it is in flight")
        db.sql("DELETE FROM acemq.outbox WHERE not_before IS NULL")
        await_until(lambda: counts(db) == (5, 0), 25, lambda: db.status())
    db.await_state("idle")
    assert counts(db) == (5, 0)
