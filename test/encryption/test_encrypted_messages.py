"""Consumers whose handlers decrypt."""

import os

import pytest

from checks import await_until
from consuming import WAIT, assert_clean, await_consumer, await_effects, call, calls, consume, consumer, publish_all
from keys import ENCRYPTED, line, seal, unseal, write_keys


@pytest.fixture
def db(db):
    db.sql(f"ALTER DATABASE {db.name} SET acemq.key_file = %s", (write_keys(db.cluster, line("postgres", "k")),))
    db.restart_worker()
    return db


def send(db, bodies, **properties):
    publish_all(db, [(body, {"content_type": ENCRYPTED, **properties}) for body in bodies])


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("argument, bodies", [("bytea", "(VALUES ($1)) m (body)"), ("acemq.message[]", "unnest($1)")])
def test_what_cannot_be_decrypted_is_parked_at_once(db, argument, bodies):
    db.vhost.declare("q")
    db.sql(f"""CREATE TABLE effects (n bytea); CREATE FUNCTION handle({argument}) RETURNS void LANGUAGE sql
               AS $$ INSERT INTO effects SELECT acemq.decrypt(body) FROM {bodies} $$""")
    bad = [seal("new", b"secret"), seal("k", b"secret", bytes(32)), b"plain"]
    send(db, [seal("k", b"secret"), *bad, seal("k", b"secret")])
    mark = db.cluster.log_mark()
    call(db, "consumer_define", "q", "q", "handle",
         '{"max_attempts": 5, "retry_delay": "1 min", "dead_letters": "queue"}')
    await_consumer(db, parked=3)
    parked = db.vhost.drain("q.parked", 3, WAIT)
    assert [(m.body, m.properties.content_type) for m in parked] == [(body, ENCRYPTED) for body in bad]
    assert all(m.headers["x-acemq-error"].startswith("could not be decoded: could not decrypt") for m in parked)
    assert len(await_effects(db, 2)) == 2
    assert "secret" not in repr([m.headers for m in parked]) + repr(consumer(db)) + db.cluster.log_since(mark)

    write_keys(db.cluster, line("postgres", "k") + line("postgres", "new"))
    send(db, [parked[0].body])
    await_effects(db, 3)


@pytest.mark.quick
@pytest.mark.parametrize("ordered_by", [None, "routing_key"])
def test_without_the_key_file_the_messages_wait(db, ordered_by):
    db.vhost.declare("q", x_queue_type="quorum", x_delivery_limit=2)
    consume(db, "PERFORM acemq.decrypt(m.body);", declare=False, ordered_by=ordered_by)
    os.remove(write_keys(db.cluster, ""))
    bodies = [seal("k", b"x") for _ in range(5)]
    send(db, bodies)
    assert "acemq.key_file" in await_consumer(db, state="stopped")["problem"]
    await_until(lambda: calls(db) >= 5 * (1 if ordered_by else 3), WAIT, "it has tried again several times")
    # After the first failure it subscribes once more, and looks healthy for that moment.
    assert not db.value("SELECT ok FROM acemq.doctor() WHERE \"check\" = 'consumers'")

    write_keys(db.cluster, line("postgres", "k"))
    effects = await_effects(db, 5)
    assert sorted((e["body"], e["attempt"]) for e in effects) == sorted(("\\x" + body.hex(), 1) for body in bodies)
    assert_clean(db)


def test_an_encrypted_reply_is_labelled_like_its_request(db):
    db.vhost.declare("out")
    consume(db, "RETURN CASE acemq.decrypt(m.body) WHEN 'seal' THEN acemq.encrypt('postgres', 'yes') ELSE 'no' END;",
            returns="bytea", mode="serve")
    send(db, [seal("k", b"seal"), seal("k", b"plain")], reply_to="out")
    sealed, plain = db.vhost.drain("out", 2, WAIT)
    assert (unseal(sealed.body), sealed.properties.content_type) == (("k", b"yes"), ENCRYPTED)
    assert (plain.body, plain.properties.content_type) == (b"no", "application/octet-stream")


@pytest.mark.quick
def test_a_claim_check_in_either_order(db):
    consume(db, "ASSERT acemq.claim_check_decode(acemq.decrypt(m.body)) = 'large';")
    db.sql("""SET acemq.key_file = %s;
              SELECT acemq.outbox_add('', 'q', body, content_type => %s)
              FROM (VALUES (acemq.claim_check_encode(acemq.encrypt('postgres', 'large'), 0)),
                           (acemq.encrypt('postgres', acemq.claim_check_encode('large', 0)))) AS bodies (body)""",
           (write_keys(db.cluster, line("postgres", "k")), ENCRYPTED))
    await_effects(db, 2)


def test_a_saga_run_waits_for_a_key_that_was_removed(db):
    db.sql("""CREATE FUNCTION read_card(data jsonb) RETURNS void LANGUAGE plpgsql
              AS $$ BEGIN PERFORM acemq.decrypt(decode(data ->> 'card', 'hex')); END $$""")
    call(db, "saga_define", "s", '[{"name": "read", "action": "read_card"}]')
    frames = [seal("old", b"4111"), seal("k", b"4111", bytes(32)), b"plain"]
    waiting, *damaged = [call(db, "saga_start", "s", f'{{"card": "{frame.hex()}"}}') for frame in frames]
    for run in damaged:
        assert db.value("SELECT state FROM acemq.saga_wait(%s, '60 s')", (run,)) == "compensated"
    problem = await_until(lambda: db.value("SELECT problem FROM acemq.sagas WHERE id = %s", (waiting,)), WAIT)
    assert 'has no key "old"' in problem

    write_keys(db.cluster, line("postgres", "k") + line("postgres", "old"))
    call(db, "saga_retry", waiting)
    assert db.value("SELECT state FROM acemq.saga_wait(%s, '60 s')", (waiting,)) == "complete"
