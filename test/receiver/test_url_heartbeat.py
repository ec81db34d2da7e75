"""A heartbeat in the URL replaces the setting, also in the waits that are counted in heartbeats."""

import contextlib
import time

import pytest

from checks import await_until
from consuming import await_consumer, call, consumer, handler, publish_numbers
from proxy import Proxy
from receiving import await_numbers, close_connections, eventually, numbers

SHORTEST_WAIT_S = 10


def url(db, query="", port=None):
    return db.vhost.url(port=port, password=db.vhost.broker.password if db.is_plain else None) + query


@contextlib.contextmanager
def three_of_ten_held(db):
    """By a connection that looks like a dead one, which the broker has yet to drop."""
    db.vhost.declare("q", x_queue_type="quorum")
    publish_numbers(db, range(10))
    with db.vhost.channel() as channel:
        channel.basic_qos(prefetch_count=3)
        channel.basic_consume("q", lambda *_: None)
        eventually(lambda: db.vhost.count("q") == 7)
        yield


def await_problem(db, text):
    eventually(lambda: text in (consumer(db)["problem"] or ""))


@pytest.mark.parametrize("queries", [["?heartbeat=30"],
                                     pytest.param(["?heartbeat=1", "?heartbeat=30"], marks=pytest.mark.long_only)],
                         ids=["one URL", "a URL that is not in use"])
def test_an_ordered_consumer_waits_for_the_longest_heartbeat(db, queries):
    db.configure(heartbeat="1s", url=",".join(url(db, query) for query in queries))
    with three_of_ten_held(db):
        call(db, "consumer_create", "q", "q", handler(db), ordered_by="routing_key")
        await_problem(db, "another consumer")
        time.sleep(SHORTEST_WAIT_S + 1)  # what is tested is that nothing happens meanwhile
        assert numbers(db) == []
        close_connections(db)
    assert await_numbers(db, 10) == list(range(10))


@pytest.mark.long_only
def test_a_setting_that_each_url_replaces_prolongs_no_wait(db):
    db.configure(heartbeat="600s", url=url(db, "?heartbeat=2"))
    with three_of_ten_held(db):
        call(db, "consumer_create", "q", "q", handler(db), ordered_by="routing_key")
        assert await_numbers(db, 7) == list(range(3, 10))


@pytest.mark.long_only
def test_a_moving_consumer_waits_for_the_longest_heartbeat(db):
    def deploy(queue):
        db.sql(f"""BEGIN; SELECT acemq.deploy_begin(); SELECT acemq.declare_exchange('orders', 'topic');
                   SELECT acemq.declare_queue('{queue}'); SELECT acemq.bind('{queue}', 'orders', '#');
                   SELECT acemq.consumer_define('q', '{queue}', 'handle', '{{"ordered_by": "none"}}');
                   SELECT acemq.deploy_end(); COMMIT""")
        call(db, "topology_wait", "60 s")

    db.configure(heartbeat="1s", url=url(db, "?heartbeat=30"))
    handler(db)
    deploy("old")
    call(db, "consumer_pause", "q")
    await_consumer(db, state="paused")
    publish_numbers(db, [1], "old")
    with db.vhost.channel() as channel:
        channel.basic_consume("old", lambda *_: None)
        eventually(lambda: db.vhost.count("old") == 0)
        deploy("new")
        call(db, "consumer_resume", "q")
        await_problem(db, "its old queue has another consumer")
        time.sleep(SHORTEST_WAIT_S)  # what is tested is that nothing happens meanwhile
        assert consumer(db)["moving_from"] is not None
    assert await_numbers(db, 1) == [1]
    await_consumer(db, moving_from=None)


@pytest.mark.long_only
def test_the_connection_that_counts_queues_keeps_a_short_heartbeat(db, broker):
    with Proxy(broker.port) as proxy:
        db.configure(heartbeat="600s", url=url(db, "?heartbeat=1", proxy.port))
        call(db, "declare_queue", "q")
        link = proxy.link("queue depths", 60)
        await_until(lambda: link.seen("to_broker", "heartbeat") >= 8)
