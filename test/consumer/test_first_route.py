"""A message keeps its first exchange and routing key on every way into and out of a dead-letter queue."""

import json

import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, await_effects, call, consume, handler, publish
from manual import code_blocks

pytestmark = pytest.mark.both_installs

PAGE = "reference/dead-letter-queues.md"
KEY = "mail.welcome"
FIRST = ("mail", KEY)


def declare(db, queue="q", **arguments):
    """The queue, and a bystander that takes every key."""
    call(db, "declare_exchange", "mail")
    call(db, "declare_queue", queue, type="classic", arguments=json.dumps(arguments))
    call(db, "declare_queue", "audit")
    call(db, "bind", queue, "mail", "mail.*")
    call(db, "bind", "audit", "mail", "#")
    call(db, "topology_wait", "1 min")


def send(db, name, key=KEY, exchange="mail", **properties):
    publish(db, {}, key, exchange, message_id=name, **properties)


def take(channel, queue):
    return await_until(lambda: (got := channel.basic_get(queue))[0] and got, WAIT, f"a message in {queue}")


def reject(db, queue="q"):
    """As an application does; the routing key that it has seen."""
    with db.vhost.channel() as channel:
        method, _, _ = take(channel, queue)
        channel.basic_reject(method.delivery_tag, requeue=False)
        channel.queue_declare(queue, passive=True)
    return method.routing_key


def shovel(db, source, target):
    with db.vhost.channel() as channel:
        channel.confirm_delivery()
        method, properties, body = take(channel, source)
        channel.basic_publish("", target, body, properties)
        channel.basic_ack(method.delivery_tag)
        channel.queue_declare(source, passive=True)


def await_depth(db, queue, count):
    await_until(lambda: db.vhost.count(queue) == count, WAIT, f"{count} messages in {queue}", 0.05)


def routes(db, count):
    return {e["id"]: (e["exchange"], e["routing_key"]) for e in await_effects(db, count)}


def death(queue, exchange, key, reason="rejected"):
    return {"queue": queue, "reason": reason, "count": 1, "exchange": exchange, "routing-keys": [key]}


@pytest.mark.long_only
def test_a_handler_of_the_dead_letter_queue(db):
    """It fails once, and then its dead letter in the table is retried."""
    declare(db, **{"x-max-length": 1})
    send(db, "rejected")
    reject(db)
    send(db, "with a CC", headers={"CC": ["other"]})
    reject(db)
    send(db, "expired", expiration="0")
    await_depth(db, "q.dlq", 3)
    send(db, "pushed out")
    send(db, "a retry", "q", "", headers={"x-acemq-original-exchange": "mail", "x-acemq-original-routing-key": KEY})
    await_depth(db, "q.dlq", 4)
    reject(db)
    send(db, "direct", "q", "")
    reject(db)
    send(db, "copied by 0.8.0", "q.dlq", "", headers={
        "x-acemq-original-exchange": "acemq.dlx", "x-acemq-original-routing-key": "q.dlq",
        "x-death": [death("q", *FIRST)]})
    code = "ASSERT m.headers -> 'acemq-replay-count' IS NOT NULL;"
    call(db, "consumer_define", "dead", "q.dlq", handler(db, code),
         '{"dead_letters": "table", "max_attempts": 2, "retry_delay": "1 ms"}')
    await_until(lambda: db.value("SELECT count(*) FROM acemq.dead_letters") == 7, WAIT)
    db.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters")
    expected = dict.fromkeys(["rejected", "with a CC", "expired", "pushed out", "a retry", "copied by 0.8.0"], FIRST)
    assert routes(db, 7) == {**expected, "direct": ("", "q")}


@pytest.mark.long_only
def test_a_shovel_and_headers_that_were_passed_on(db):
    declare(db)
    send(db, "shovelled twice")
    reject(db)
    send(db, "shovelled once")
    shovel(db, "q.dlq", "q")
    for _ in range(2):
        reject(db)
    for _ in range(2):
        shovel(db, "q.dlq", "q")
    # RabbitMQ 4 replaces an x-death that a client has published, so the first route is no longer on the wire.
    twice = FIRST if db.vhost.broker.version() < (4, 0) else ("", "q")
    elsewhere = {"x-death": [death("other", "old", "old.key")]}
    send(db, "inherited", "mail.next", headers={"x-death": [death("q", "old", "old.key")]})
    send(db, "inherited, direct", "q", "", headers=elsewhere)
    db.vhost.declare("wait", x_message_ttl=0, x_dead_letter_exchange="mail", x_dead_letter_routing_key="mail.due")
    send(db, "delayed", "wait", "")
    malformed = ["text", [], [1], [{"queue": "q"}], [{"queue": "q", "routing-keys": []}], [{"routing-keys": ["k"]}]]
    for n, header in enumerate(malformed):
        send(db, f"malformed {n}", "q", "", headers={"x-death": header})
    consume(db, declare=False)
    assert routes(db, 5 + len(malformed)) == {
        "shovelled once": FIRST, "shovelled twice": twice,
        "inherited": ("mail", "mail.next"), "inherited, direct": ("", "q"),
        "delayed": ("mail", "mail.due"), **{f"malformed {n}": ("", "q") for n in range(len(malformed))}}


@pytest.mark.long_only
def test_the_recipe_for_an_applications_dead_letters(db):
    keep, resend = code_blocks(PAGE, "sql", "Keep an application's dead letters as rows")[:2]
    db.sql(keep)
    call(db, "declare_exchange", "mail")
    call(db, "declare_queue", "audit")
    for queue in "thumbnails", "audit":
        call(db, "bind", queue, "mail", "#")
    call(db, "topology_wait", "1 min")
    send(db, "m")
    for _ in range(3):
        assert reject(db, "thumbnails") == KEY
        assert await_until(lambda: db.sql("SELECT routing_key FROM failed_thumbnails"), WAIT) == [(KEY,)]
        await_until(lambda: db.sql(resend), WAIT)
    assert db.vhost.count("audit") == 1


@pytest.mark.extension_only("replay, resend and peek")
def test_peek_replay_and_resend(db):
    declare(db)
    send(db, "m")
    reject(db)
    for statement, seen in [("replay('q.dlq', exchange => 'mail')", KEY), ("replay('q.dlq')", "q"),
                            ("replay('q.dlq', exchange => 'mail')", KEY), ("resend('q.dlq', 'm', '1')", "q"),
                            ("replay('q.dlq', exchange => 'mail')", KEY)]:
        await_depth(db, "q.dlq", 1)
        assert db.sql("SELECT exchange, routing_key, type FROM acemq.peek('q.dlq')") == [(*FIRST, KEY)]
        db.sql(f"SELECT * FROM acemq.{statement}")
        assert reject(db) == seen

    await_depth(db, "q.dlq", 1)
    db.sql("SELECT * FROM acemq.replay('q.dlq', exchange => 'mail', routing_key => 'mail.other')")
    reject(db)
    await_depth(db, "q.dlq", 1)
    db.sql("SELECT * FROM acemq.replay('q.dlq')")
    assert db.vhost.get("q", WAIT).headers["x-acemq-original-routing-key"] == "mail.other"


@pytest.mark.extension_only("replay")
@pytest.mark.parametrize("key", ["q", pytest.param("failed", marks=pytest.mark.long_only)])
def test_replay_goes_by_the_key_that_peek_shows_behind_a_dead_letter_exchange_of_ones_own(db, key):
    db.vhost.declare("dead", "own.dlx")
    db.vhost.declare("q", "mail", "mail.*", x_dead_letter_exchange="own.dlx", x_dead_letter_routing_key=key)
    db.vhost.declare("again", "retries", key)
    db.sql(f"CREATE FUNCTION has_key(m acemq.message) RETURNS boolean RETURN (m).routing_key = '{key}'")
    send(db, "m")
    reject(db)
    await_depth(db, "dead", 1)
    assert db.sql("SELECT exchange, routing_key FROM acemq.peek('dead')") == [("own.dlx", key)]
    assert db.value("SELECT moved FROM acemq.replay('dead', exchange => 'retries', filter => 'has_key')") == 1
    assert db.vhost.get("again", WAIT).routing_key == key


@pytest.mark.extension_only("replay")
def test_replay_warns_once_if_the_first_key_is_unknown(db):
    declare(db)
    for name in "ab":
        send(db, name, "q.dlq", "")
    await_depth(db, "q.dlq", 2)
    for options, warnings in [("exchange => 'mail'", 1), ("exchange => 'mail', routing_key => 'k'", 0),
                              ("restart => true", 0)]:
        session = db.connect(autocommit=True)
        fetch(session, f"SELECT * FROM acemq.replay('q.dlq', {options}, dry_run => true)")
        assert ["does not record its first routing key" in notice for notice in session.notices] == [True] * warnings


def first_route(message):
    return tuple(message.headers.get(f"x-acemq-original-{part}") for part in ("exchange", "routing-key"))


@pytest.mark.long_only(except_every=2)
@pytest.mark.extension_only("replay and resend")
@pytest.mark.parametrize("own_exchange", [False, True])
def test_a_restart_removes_x_death_and_keeps_the_first_route(db, own_exchange):
    """Spring drops a message that it cannot convert if it has that header."""
    if own_exchange:
        db.vhost.declare("q.dlq", "own.dlx")
        db.vhost.declare("q", "mail", "mail.*", x_dead_letter_exchange="own.dlx")
    else:
        declare(db)

    def sent_again(statement, **properties):
        send(db, "m", **properties)
        reject(db)
        await_depth(db, "q.dlq", 1)
        db.sql(f"SELECT * FROM acemq.{statement}")
        return db.vhost.get("q", WAIT)

    for statement in "replay('q.dlq')", "resend('q.dlq', 'm', '1')":
        message = sent_again(statement)
        assert "x-death" not in message.headers and first_route(message) == FIRST, statement
    assert "x-death" in sent_again("replay('q.dlq', restart => false)").headers

    # The headers about the replay no longer fit into the frame.  Newer brokers add x-last-death-*.
    room = 300 if db.vhost.broker.version() < (3, 13) else 390
    message = sent_again("replay('q.dlq')", headers={"filler": "x" * (131072 - room)})
    assert "acemq-replayed-at" not in message.headers
    assert "x-death" not in message.headers and first_route(message) == FIRST


@pytest.mark.long_only
def test_a_retry_from_the_table_removes_x_death_and_keeps_the_first_route(db):
    declare(db)
    for name in "new", "stored by 0.8.0":
        send(db, name)
        reject(db)
    code = "ASSERT m.headers -> 'acemq-replay-count' IS NOT NULL;"
    call(db, "consumer_define", "dead", "q.dlq", handler(db, code), '{"dead_letters": "table", "max_attempts": 1}')
    await_until(lambda: db.value("SELECT count(*) FROM acemq.dead_letters WHERE headers ? 'x-death'") == 2, WAIT)
    db.sql("""UPDATE acemq.dead_letter SET properties = acemq._amqp_edit_headers(
                  properties, '{x-acemq-original-exchange, x-acemq-original-routing-key}',
                  acemq._amqp_header('x-acemq-original-exchange', 'S', 'acemq.dlx')
                  || acemq._amqp_header('x-acemq-original-routing-key', 'S', 'q.dlq'))
              WHERE message_id <> 'new'""")
    db.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters")
    assert routes(db, 2) == {"new": FIRST, "stored by 0.8.0": FIRST}
    assert not db.value("SELECT headers ? 'x-death' FROM effects WHERE id = 'new'")
