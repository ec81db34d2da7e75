"""The doctor reports what a change of definitions has left behind, and its hint cures that."""

import re

import psycopg2
import pytest

from checks import await_until
from consuming import WAIT, await_consumer, await_effects, call, handler, publish_numbers
from deploying import STRICT, application, await_moved, deploy, script, send, service, unordered, warnings_of
from wall_clock import clocked_database

pytestmark = [pytest.mark.both_installs, pytest.mark.usefixtures("lenient")]


def finding(db, check):
    """The detail and the statements of the hint, or None if the check passes."""
    [(ok, detail, hint)] = db.sql('SELECT ok, detail, hint FROM acemq.doctor() WHERE "check" = %s', (check,))
    return None if ok else (detail, re.findall(r"SELECT acemq\..*?\)(?=[;.])", hint))


@pytest.fixture
def clocked(broker):
    with clocked_database(broker) as db:
        yield db


def count_at(db, seconds, queues):
    """Set the clock, and wait for a count that finds messages in these queues."""
    db.clock.set(seconds)
    since = db.value("SELECT clock_timestamp() - interval '5 s'")

    def counted():
        db.sql("SELECT acemq.outbox_add('', 'wake', '1')")
        rows = db.sql("SELECT name FROM acemq.queues WHERE messages > 0 AND checked_at > %s", (since,))
        return {name for (name,) in rows} >= set(queues)

    await_until(counted, WAIT, lambda: str(db.sql("TABLE acemq.queues")), 0.2)


@pytest.mark.long_only
def test_queues_that_nobody_reads(clocked):
    db = clocked
    db.vhost.declare("wake")
    handler(db)
    rest = ["declare_queue('declared', 'classic')", "declare_queue('read', 'classic')", "declare_stream('stream')",
            """declare_queue('ttl', 'classic', arguments => '{"x-message-ttl": 3600000}')""",
            """declare_queue('own', 'classic', false, '{"x-dead-letter-exchange": "dead"}')""",
            "declare_exchange('dead')", "declare_queue('graveyard', 'classic')", "bind('graveyard', 'dead', '#')"]
    deploy(db, *rest, *service("former"), "declare_queue('given away', 'classic')")
    call(db, "topology_wait", "60 s")
    deploy(db, *rest)
    await_until(lambda: db.sql("SELECT FROM acemq.topology WHERE name LIKE '%former%'") == [], WAIT, "it is unbound")
    queues = ["declared", "former", "given away", "read", "ttl", "graveyard", "declared.dlq", "former.dlq"]
    with db.vhost.channel() as channel:
        channel.basic_qos(prefetch_count=1)
        channel.basic_consume("read", lambda *_: None)
        await_until(lambda: channel.queue_declare("former", passive=True).method.consumer_count == 0, WAIT, "it stops")
        for queue in [*queues, "stream"]:
            publish_numbers(db, [1, 2], queue)
        for seconds in 20, 220:
            count_at(db, seconds, queues)
            assert finding(db, "unread queues") is None
        count_at(db, 340, queues)

    detail, [cure] = finding(db, "unread queues")
    assert detail.startswith("3 with messages") and 'queue "declared" holds 2' in detail
    db.sql(cure.replace("YOUR_HANDLER", "handle") + "; SELECT acemq.consumer_pause('drain declared')")
    db.sql(*finding(db, "unread queues")[1])
    detail, [cure, _] = finding(db, "unread queues")
    assert 'queue "former" holds 2' in detail and '"idempotency_scope": "billing"' in cure
    db.sql(cure)
    db.sql(finding(db, "unread queues")[1][-1])
    assert finding(db, "unread queues") is None
    assert sorted(effect["queue"] for effect in await_effects(db, 4)) == ["declared"] * 2 + ["former"] * 2


@pytest.mark.long_only
@pytest.mark.parametrize("is_rolled_back", [False, True])
@pytest.mark.parametrize("release", [service("new"), service("q", "renamed", idempotency_scope="billing"),
                                     service("q", handler="other"), []], ids=["queue", "name", "handler", "removal"])
@pytest.mark.sampled
def test_the_backlog_of_a_paused_consumer_after_a_deploy(clocked, release, is_rolled_back):
    db = clocked
    db.vhost.declare("wake")
    handler(db)
    handler(db, name="other")
    deploy(db, *service("q"))
    call(db, "consumer_pause", "billing")
    await_consumer(db, "billing", state="paused")
    send(db, range(5))
    for calls in [release, service("q")][:1 + is_rolled_back]:
        deploy(db, *calls)
        call(db, "topology_wait", "60 s")
    for seconds in 20, 220, 340:
        count_at(db, seconds, ["q"])
    db.sql(finding(db, "unread queues")[1][0])
    if not release and not is_rolled_back:  # the new consumer has taken over the pause, and the next hint says so
        db.sql(*finding(db, "unread queues")[1])
    await_moved(db, db.value("SELECT name FROM acemq.consumers"))
    assert [effect["payload"]["n"] for effect in await_effects(db, 5)] == list(range(5))
    await_until(lambda: finding(db, "unread queues") is None, WAIT, interval=0.3)


@pytest.mark.long_only
def test_two_handlers_on_one_queue(db):
    handler(db)
    handler(db, name="other")
    deploy(db, *unordered("q"), *unordered("q", "helper"))
    assert finding(db, "competing consumers") is None
    call(db, "consumer_define", "old 'one'", "elsewhere", "other")
    db.sql("UPDATE acemq.consumer SET queue = 'q'")  # as an earlier release has accepted it
    detail, [cure] = finding(db, "competing consumers")
    assert """queue "q" has the consumers "old 'one'", "billing", "helper\"""" in detail
    db.sql(cure)
    assert finding(db, "competing consumers") is None


@pytest.mark.long_only
def test_an_application_stalls_and_its_queue_is_renamed(clocked):
    db = clocked
    db.vhost.declare("wake")
    rest = ["declare_queue('quorum')", "declare_queue('shrinks', 'classic')", "declare_stream('stream')"]
    deploy(db, *rest, *application("old"), "declare_queue('empty', 'classic')")
    call(db, "topology_wait", "60 s")
    queues = ["old", "old.dlq", "quorum", "shrinks"]
    with db.vhost.channel() as channel:
        channel.basic_qos(prefetch_count=1)
        for queue in [*queues, "stream"]:
            channel.basic_consume(queue, lambda *_: None)
            publish_numbers(db, range(4), queue)
        for seconds in 20, 220:
            count_at(db, seconds, queues)
            assert finding(db, "queue backlog") is None
        db.vhost.get("shrinks")
        count_at(db, 340, queues)
        detail, _ = finding(db, "queue backlog")
        assert detail.startswith("3 with a backlog") and 'holds 3, although an application consumes it' in detail
        [warning] = warnings_of(db, script(*rest, *application("new")))
        assert '"old" is removed, but messages remain for it: 3 in the broker' in warning and "shovel" in warning

    await_until(lambda: db.vhost.count("old") == 4, WAIT)
    count_at(db, 360, queues)
    assert finding(db, "queue backlog") is None
    hint = db.value("""SELECT hint FROM acemq.doctor() WHERE "check" = 'unread queues'""")
    move = re.search(r"SELECT \* FROM acemq.replay.*;", warning)[0]
    assert hint.startswith("If an application should read") and move in hint
    if not db.is_plain:
        call(db, "topology_wait", "60 s")
        db.sql(move.replace("NEW_QUEUE", "new"))
        assert (db.vhost.count("old"), db.vhost.count("new")) == (0, 4)
        await_until(lambda: '"old"' not in str(finding(db, "unread queues")), WAIT, interval=0.3)


@pytest.mark.long_only
def test_topology_wait_fails_after_a_deploy_that_the_broker_refuses(db):
    deploy(db, "declare_queue('q', 'classic')")
    call(db, "topology_wait", "60 s")
    db.sql(STRICT + script("""declare_queue('q', 'classic', arguments => '{"x-max-length": 5}')"""))
    with pytest.raises(psycopg2.Error, match="x-max-length") as error:
        call(db, "topology_wait", "60 s")
    assert error.value.pgcode == "AQ006"
    deploy(db, "declare_queue('q', 'classic')")
    call(db, "topology_wait", "60 s")


@pytest.mark.parametrize("change", [
    pytest.param(script(*unordered("q", "new", idempotency_scope="old")), id="renamed"),
    pytest.param(script(*unordered("q", "stays")), id="one of two removed"),
    pytest.param("SELECT acemq.consumer_drop('old'), acemq.consumer_create('new', 'q', 'handle', ordered_by => 'none')",
                 id="replaced by hand")])
@pytest.mark.long_only
def test_the_subscriptions_of_a_removed_consumer_are_not_another_client(db, change):
    def subscriptions():
        assert finding(db, "shared queues") is None
        return db.value("SELECT consumers FROM acemq.queues WHERE name = 'q'")

    handler(db)
    deploy(db, *unordered("q", "old", concurrency=2), *unordered("q", "stays"))
    await_until(lambda: subscriptions() == 3, WAIT, interval=0.5)
    db.sql(change)
    for (name,) in db.sql("SELECT name FROM acemq.consumers"):
        await_consumer(db, name, state="consuming")
    await_until(lambda: subscriptions() < 3, WAIT, interval=0.5)


@pytest.mark.long_only
@pytest.mark.parametrize("cure", ["bind('q', 'orders', 'unwanted')", "declare_exchange('orders', unroutable => 'drop')",
                                  "ordering_key"])
def test_the_guides_cures_for_an_event_that_has_lost_its_binding(db, cure):
    deploy(db, *application("q"), "bind('q', 'orders', 'unwanted')")
    call(db, "topology_wait", "60 s")
    deploy(db, *application("q"))
    call(db, "topology_wait", "60 s")
    call(db, "outbox_add", "orders", "unwanted", "1", ordering_key="own" if cure == "ordering_key" else None)
    await_until(lambda: db.value("SELECT attempts FROM acemq.outbox_pending"), WAIT)
    call(db, "outbox_add", "orders", "placed", "2")
    if cure != "ordering_key":
        deploy(db, *application("q"), cure)
    left = [("unwanted",)] if cure == "ordering_key" else []
    await_until(lambda: db.sql("SELECT routing_key FROM acemq.outbox_pending") == left, WAIT)
    assert db.vhost.count("q") == (2 if cure.startswith("bind") else 1)
