"""On a three-node RabbitMQ cluster, the loss of one node loses and retires nothing, and delivery goes on."""

import concurrent.futures
import contextlib
import pathlib
import re
import shlex
import threading

import pytest

import ladder
from checks import Ledger, await_empty_outbox, await_until
from managed import relaying_database
from rabbit import Vhost
from rabbit_nodes import Node, leader_of, new_vhost, replicas_of

pytestmark = pytest.mark.long_only

WINDOW = 200


@pytest.fixture(scope="module")
def nodes():
    with Node() as first, Node(first) as second, Node(first) as third:
        yield first, second, third


@pytest.fixture
def vhosts(nodes):
    """One virtual host, as seen through each node.  A queue lives on, or is led by, the node that declares it."""
    vhost = new_vhost(nodes)
    yield [Vhost(node, vhost.name) for node in nodes]
    nodes[0].delete_vhost(vhost)


@contextlib.contextmanager
def relaying(cluster, vhosts, max_attempts=10):
    """A database with the URLs of these nodes, connected to the first."""
    settings = {"acemq.url": ",".join(vhost.url() for vhost in vhosts),
                "acemq.password_file": cluster.secret_file("cluster-password", vhosts[0].broker.password),
                "acemq.confirm_timeout": "5s", "acemq.max_in_flight": WINDOW, "acemq.max_attempts": max_attempts}
    cluster.ensure_running()
    with relaying_database(cluster, "three_nodes", **settings) as db:
        db.await_state("idle", timeout=60)
        assert is_connected_to(db, vhosts[0].broker)
        yield db


def is_connected_to(db, node):
    return f":{node.port}" in (db.status()["broker"] or "")


def declare_quorum(nodes, vhost):
    vhost.declare("events", exchange="orders", x_queue_type="quorum")
    assert leader_of(nodes, vhost, "events") is vhost.broker
    assert replicas_of(vhost, "events") == 3


@contextlib.contextmanager
def producing(db, ledger):
    """Commits about 100 messages a second."""
    stop = threading.Event()

    def produce(cursor):
        while not stop.wait(0.05):
            cursor.execute("SELECT acemq.outbox_add('orders', 'k', '1') FROM generate_series(1, 5)")
            ledger.commit(*(message_id for (message_id,) in cursor))

    with concurrent.futures.ThreadPoolExecutor() as pool:
        producer = pool.submit(produce, db.connect(autocommit=True).cursor())
        try:
            yield
        finally:
            stop.set()
            producer.result()


def await_progress(db, ledger, counter):
    """Until the counter has passed all that is committed now, and 100 more."""
    goal = len(ledger.committed) + 100
    await_until(lambda: db.value(counter) >= goal, 150,
                lambda: f"{counter} reaches {goal}: {db.status()} {db.sql('TABLE acemq.consumers')}", interval=0.2)


def run_through(db, trouble, counter):
    """The counter advances before, during and after the trouble.  Returns what was committed."""
    ledger = Ledger()
    with producing(db, ledger):
        await_progress(db, ledger, counter)
        with trouble():
            await_progress(db, ledger, counter)
        await_progress(db, ledger, counter)
    await_empty_outbox(db, 120, rows="acemq.outbox_pending")
    assert db.sql("TABLE acemq.outbox_retired") == []
    return ledger


# The database is connected to node 0.
troubles = pytest.mark.parametrize("trouble, victim, leader", [
    pytest.param("killed", 0, 1, id="connected node killed"),
    pytest.param("killed", 1, 1, id="leader killed"),
    pytest.param("drained", 0, 0, id="connected leader drained"),
    pytest.param("partitioned", 0, 1, id="connected node partitioned"),
    pytest.param("partitioned", 0, 0, id="connected leader partitioned"),
])


@troubles
def test_relay(cluster, nodes, vhosts, trouble, victim, leader):
    declare_quorum(nodes, vhosts[leader])
    with relaying(cluster, vhosts) as db:
        ledger = run_through(db, getattr(nodes[victim], trouble), "SELECT published FROM acemq.status")
        status = db.status()
    with vhosts[2].collect("events") as collector:
        await_until(lambda: ledger.committed <= set(collector.ids), 60, "no committed messages lost", interval=0.2)
    ledger.check(collector.ids, duplicates=WINDOW * (status["reconnects"] + 1))


@troubles
def test_consumer(cluster, nodes, vhosts, trouble, victim, leader):
    """Each message takes effect once, although the relay repeats some and the broker redelivers others."""
    declare_quorum(nodes, vhosts[leader])
    with relaying(cluster, vhosts) as db:
        db.sql("""CREATE TABLE effects (id text);
                  CREATE FUNCTION note(m acemq.message) RETURNS void LANGUAGE sql
                  AS 'INSERT INTO effects VALUES (m.id)';
                  SELECT acemq.consumer_create('events', 'events', 'note')""")
        counter = "SELECT count(DISTINCT id) FROM effects"
        ledger = run_through(db, getattr(nodes[victim], trouble), counter)
        await_until(lambda: db.value(counter) == len(ledger.committed) and vhosts[2].count("events") == 0, 120,
                    "no committed messages lost", interval=0.2)
        ledger.check([message_id for (message_id,) in db.sql("TABLE effects")])


def test_dead_letters_wait_for_the_node_of_their_queue(cluster, nodes, vhosts):
    """The dead-letter queue is a classic one.  The consumer goes on without it."""
    with relaying(cluster, vhosts) as db:
        db.sql("""CREATE FUNCTION refuse(jsonb) RETURNS acemq.ack LANGUAGE sql AS $$ SELECT acemq.reject('no') $$;
                  SELECT acemq.declare_queue('events');
                  SELECT acemq.consumer_define('events', 'events', 'refuse', '{"dead_letters": "queue"}')""")
        await_until(lambda: db.value("SELECT state FROM acemq.consumers") == "consuming", 60, "it consumes")
        with leader_of(nodes, vhosts[0], "events.dlq").stopped():
            message_id = db.value("SELECT acemq.outbox_add('', 'events', '1')")
            await_until(lambda: db.sql("SELECT 1 FROM acemq.outbox WHERE routing_key = 'events.dlq' AND attempts > 0"),
                        60, lambda: f"the copy waits: {db.sql('TABLE acemq.consumers')} {db.status()}")
        assert vhosts[0].get("events.dlq", timeout=120).properties.message_id == message_id


@contextlib.contextmanager
def fanout_to_a_classic_queue(cluster, nodes, vhosts):
    """The classic queue "audit" lives on node 1, and the quorum queue "events" gets the same messages."""
    vhosts[1].declare("audit")
    with relaying(cluster, vhosts[:1], max_attempts=3) as db:
        db.sql("""SELECT acemq.declare_exchange('orders', 'fanout'), acemq.declare_queue('events'),
                         acemq.declare_queue('audit', 'classic', dead_letter => false), acemq.declare_queue('other'),
                         acemq.bind('events', 'orders', ''), acemq.bind('audit', 'orders', '')""")
        db.sql("SELECT acemq.topology_wait('60 s')")
        yield db


def is_rabbitmq_3(nodes):
    return nodes[0].version() < (4, 0)


HELD = "SELECT name FROM acemq.topology WHERE starts_with(error, 'messages are held')"
ADD = "SELECT acemq.outbox_add('orders', 'k', '1', message_id => 'order')"


@pytest.mark.parametrize("trouble", ["shut_down", "killed"])
def test_messages_for_a_classic_queue_are_held(cluster, nodes, vhosts, trouble):
    if trouble == "killed" and not is_rabbitmq_3(nodes):
        pytest.skip("RabbitMQ 4 does not say that the queue is unavailable")
    with fanout_to_a_classic_queue(cluster, nodes, vhosts) as db:
        with getattr(nodes[1], trouble)():
            # RabbitMQ 4 refuses the message, which makes the relay ask.  RabbitMQ 3.10 would confirm it.
            if is_rabbitmq_3(nodes):
                db.restart_worker()
                await_until(lambda: db.sql(HELD), 90, lambda: db.sql("TABLE acemq.topology"))
            db.sql(ADD)
            await_until(lambda: db.sql(HELD) and db.sql(
                "SELECT FROM acemq.outbox_pending WHERE coalesce(next_attempt_at, created_at) < now() - interval '2 s'"
            ), 90, lambda: db.sql("TABLE acemq.outbox_pending"))
            attempts = db.value("SELECT attempts FROM acemq.outbox_pending")
            db.sql("SELECT acemq.outbox_add('', 'other', '1')")
            assert vhosts[0].get("other", timeout=60)
            assert db.value("SELECT attempts FROM acemq.outbox_pending WHERE message_id = 'order'") == attempts
        await_empty_outbox(db, 120)
        assert vhosts[0].get("audit", timeout=60).properties.message_id == "order"
        assert len(vhosts[0].drain("events", attempts + 1, 60)) == attempts + 1 and vhosts[0].count("events") == 0


def test_messages_for_a_crashed_nodes_classic_queue_fail(cluster, nodes, vhosts):
    """Each attempt leaves a copy in the other queue, but nothing is lost."""
    if is_rabbitmq_3(nodes):
        pytest.skip("RabbitMQ 3.10 says that the queue is unavailable")
    with fanout_to_a_classic_queue(cluster, nodes, vhosts) as db:
        with nodes[1].killed():
            db.sql(ADD)
            await_until(lambda: db.sql("SELECT attempts FROM acemq.outbox_retired") == [(3,)], 90, db.status)
            assert len(vhosts[0].drain("events", 3, 60)) == 3 and db.sql(HELD) == []
        await_until(lambda: nodes[1].eval("element(1, init:get_status())") == "started", 60, "the node has booted")
        assert db.value("SELECT acemq.outbox_release('order')")
        assert vhosts[0].get("audit", timeout=60).properties.message_id == "order"


@pytest.mark.parametrize("trouble", ["shut_down", "killed"])
def test_unbinding_a_classic_queue_that_is_down(cluster, nodes, vhosts, trouble):
    """The manual's way to go on without it."""
    if is_rabbitmq_3(nodes):
        pytest.skip("RabbitMQ 3.10 needs only undeclare()")
    with fanout_to_a_classic_queue(cluster, nodes, vhosts) as db, getattr(nodes[1], trouble)():
        db.sql(ADD)
        await_until(lambda: db.sql("SELECT FROM acemq.outbox WHERE attempts > 0"), 60, db.status)
        db.sql("SELECT acemq.unbind('audit', 'orders', ''), acemq.outbox_release_all()")
        await_empty_outbox(db, 30, lambda: (db.sql("TABLE acemq.topology"), db.status()))


def test_a_single_message_leaves_a_partitioned_node(cluster, nodes, vhosts):
    declare_quorum(nodes, vhosts[1])
    with relaying(cluster, vhosts) as db, nodes[0].partitioned():
        message_id = db.value("SELECT acemq.outbox_add('orders', 'k', '1')")
        await_until(lambda: db.status()["published"] == 1, 120, db.status, interval=0.2)
        assert not is_connected_to(db, nodes[0])
        assert vhosts[2].get("events").properties.message_id == message_id


def test_doctor_reports_a_partition(cluster, nodes, vhosts):
    """With one URL there is nowhere else to go."""
    declare_quorum(nodes, vhosts[1])
    findings = """SELECT "check" || ': ' || detail FROM acemq.doctor() WHERE NOT ok"""
    with relaying(cluster, vhosts[:1]) as db:
        with nodes[0].partitioned():
            message_id = db.value("SELECT acemq.outbox_add('orders', 'k', '1')")
            # The check `confirms` of the plain install takes a nack for an answer.
            sign = "confirm|^held lanes.*basic.nack" if db.is_plain else "confirm"
            await_until(lambda: any(re.search(sign, finding) for (finding,) in db.sql(findings)), 120,
                        lambda: db.sql(findings), interval=0.5)
        assert vhosts[2].get("events", timeout=120).properties.message_id == message_id


def test_ladder_while_the_control_queue_is_down(cluster, nodes, vhosts):
    """A rung would drop what expires meanwhile, so the rows stay in the outbox."""
    declare_quorum(nodes, vhosts[0])
    vhosts[1].declare(ladder.DUE)
    with relaying(cluster, vhosts) as db, vhosts[2].collect("events") as collector:
        ledger = Ledger()

        def schedule(count):
            rows = db.sql("SELECT acemq.schedule_in('3 s', 'orders', 'k', '1', via => 'ladder')"
                          " FROM generate_series(1, %s)", (count,))
            ledger.commit(*(message_id for (message_id,) in rows))

        schedule(1)
        collector.wait(1, 60)
        assert leader_of(nodes, vhosts[0], ladder.DUE) is nodes[1]
        assert leader_of(nodes, vhosts[0], "acemq.schedule.1s") is nodes[0]
        with nodes[1].stopped():
            schedule(10)
            await_until(lambda: db.status()["scheduler"] != "consuming", 60, db.status)
            schedule(20)
            # Other messages go on, and when this one is there, every rung has expired.
            marker = db.value("SELECT acemq.schedule_in('6 s', 'orders', 'k', '1')")
            ledger.commit(marker)
            await_until(lambda: marker in collector.ids, 60, db.status)
        await_until(lambda: ledger.committed <= set(collector.ids), 120, "no committed messages lost")
        ledger.check(collector.ids, duplicates=1)
        assert db.status()["failed"] == 0


@pytest.mark.parametrize("with_policy", [False, True])
def test_the_manuals_policy_keeps_the_ladder_on_one_node(cluster, nodes, vhosts, with_policy):
    if with_policy:
        page = (pathlib.Path(__file__).resolve().parents[2] / "docs/outbox/ladder.md").read_text()
        (command,) = re.findall(r"^rabbitmqctl (set_policy .*client-local.*)", page, re.M)
        if is_rabbitmq_3(nodes):
            command = command.replace("queue-leader-locator", "queue-master-locator")
        nodes[0].ctl(*shlex.split(command.replace("VHOST", vhosts[0].name)))
    with nodes[0].spreading_queues(), relaying(cluster, vhosts) as db:
        ladder.await_consuming(db, 60)
        hosts = {leader_of(nodes, vhosts[0], queue) for queue in (ladder.DUE, *ladder.RUNGS)}
    assert (len(hosts) == 1) == with_policy
