"""A connection that stays open and is useless: a node cut off from its cluster, an expired login, a queue's node down.

Against scripted brokers; test/cluster has the same with three real nodes.
"""

import pytest

import ladder
from checks import await_empty_outbox, await_until
from fake_broker import FakeBroker, spec
from load import Load, pending
from managed import current_status

QUEUE_DOWN = "NOT_FOUND - home node 'rabbit@gone' of durable queue is down or inaccessible"
SCHEDULING = {"acemq.scheduler": "on"}


def silence(conn, message):
    pass


def nack(conn, message):
    conn.nack(message.tag, channel=message.channel)


def control_queue_down(conn, channel, method):
    if getattr(method, "queue", None) != ladder.DUE:
        return False
    conn.close_channel(channel, 404, QUEUE_DOWN)
    return True


def consumer_of(fake):
    return await_until(lambda: next((conn for conn in list(fake.conns) if conn.consumers and conn.alive), None), 30,
                       "the control queue is consumed")


@pytest.fixture
def fake():
    with FakeBroker() as node:
        yield node


@pytest.fixture
def other():
    with FakeBroker() as node:
        yield node


@pytest.fixture
def two_nodes(fake, other):
    return {"acemq.url": f"{fake.url()},{other.url()}", "acemq.confirm_timeout": "2s"}


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("answer", [silence, nack])
def test_the_relay_leaves_a_node_that_confirms_nothing(make_database, fake, other, two_nodes, answer):
    fake.on_publish = answer
    with make_database(two_nodes) as db:
        load = Load(db)
        load.add(20, keys=0)
        load.await_empty(20)
        load.check(other.ids)
        assert current_status(db)["failed"] == (3 if answer is nack else 0)


def test_the_scheduler_leaves_a_node_that_confirms_nothing(make_database, fake, other, two_nodes):
    fake.on_publish = silence
    with make_database({**two_nodes, **SCHEDULING}):
        consumer_of(fake).deliver(ladder.schedule_headers(due=ladder.in_ms(0)))
        assert consumer_of(other)


def test_the_scheduler_leaves_a_node_that_cannot_reach_the_control_queue(make_database, fake, other, two_nodes):
    fake.on_method = control_queue_down
    with make_database({**two_nodes, **SCHEDULING}):
        assert consumer_of(other)


def test_the_doctor_says_that_nothing_is_confirmed(make_database, fake):
    alarms = "SELECT count(*) FROM acemq.doctor() WHERE NOT ok AND detail LIKE '%confirmed%'"
    fake.on_publish = nack
    with make_database({"acemq.url": fake.url(), "acemq.max_attempts": "1000"}) as db:
        load = Load(db)
        load.add(1)
        if db.is_plain:  # there, a nack is an answer to the check "confirms"
            alarms = "SELECT count(*) FROM acemq.doctor() WHERE NOT ok AND detail LIKE '%basic.nack%'"
        await_until(lambda: db.value(alarms), 15, "doctor() tells")
        assert fake.accepted == 1, "there is no other node to go to"
        fake.behave()
        load.await_empty()
        assert db.value(alarms) == 0


def test_a_forbidden_message_is_still_retired_and_duplicates_no_other(make_database, fake):
    def on_publish(conn, message):
        if message.exchange == "forbidden":
            conn.close_channel(message.channel, 403, "ACCESS_REFUSED - access to exchange 'forbidden' refused")
        else:
            conn.ack(message.tag, channel=message.channel)

    fake.on_publish = on_publish
    with make_database({"acemq.url": fake.url(), "acemq.max_attempts": "3"}) as db:
        load = Load(db)
        load.add(1000)
        (forbidden,) = Load(db, "forbidden").add(1, keys=0)
        await_until(lambda: pending(db) == {forbidden: 3}, 30, lambda: db.status())
        load.check([one for one in fake.ids if one != forbidden])
        assert 2 <= fake.accepted <= 4
        assert db.value("SELECT acemq.outbox_cancel(%s)", (forbidden,))


@pytest.mark.long_only
@pytest.mark.parametrize("how", ["cancelled", "disconnected", "restarted"])
def test_rows_stay_off_the_ladder_while_the_control_queue_is_down(make_database, fake, how):
    with make_database({"acemq.url": fake.url(), **SCHEDULING}) as db:
        conn = consumer_of(fake)
        fake.on_method = control_queue_down
        if how == "cancelled":
            channel, (_, tag) = conn.consumers.popitem()
            conn.method(channel, spec.Basic.Cancel(tag, True))
        elif how == "disconnected":
            conn.reset()
        else:
            db.restart_worker()
        await_until(lambda: db.status()["scheduler"] != "consuming", what="the scheduler has noticed")

        add = "SELECT acemq.schedule_in(%s, 'orders', 'k', '{}', via => 'ladder') FROM generate_series(1, 30)"
        later, soon = ({one for (one,) in db.sql(add, (delay,))} for delay in ("2 h", "2 s"))
        await_until(lambda: not soon & set(pending(db)), 20, "what falls due meanwhile is sent")
        assert {(message.id, message.exchange) for message in fake.published} == {(one, "orders") for one in soon}
        assert pending(db) == dict.fromkeys(later, 0)

        fake.behave()
        await_empty_outbox(db)  # The others go onto the ladder.
        assert sorted(one.id for one in fake.published if one.routing_key == "acemq.schedule.1h") == sorted(later)


@pytest.mark.long_only
def test_an_idle_scheduler_renews_a_login_that_has_lost_its_rights(make_database, fake):
    with make_database({"acemq.url": fake.url(), **SCHEDULING}) as db:
        first = consumer_of(fake)

        def expired(conn, channel, method):
            if conn is not first or not isinstance(method, (spec.Exchange.Declare, spec.Queue.Declare)):
                return False
            conn.close_channel(channel, 403, "ACCESS_REFUSED - Provided JWT token has expired")
            return True

        fake.on_method = expired
        await_until(lambda: consumer_of(fake) is not first, 25, "it logs in again")
        assert current_status(db)["scheduler_problem"] is None
