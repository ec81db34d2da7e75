"""The time that acemq-relay waits for a distant database does not count as the broker's."""

import contextlib

import pytest

from checks import await_until
from consuming import call, handler
from doctor import findings
from managed import Relay
from slow_link import SlowLink

long = pytest.mark.long_only


@contextlib.contextmanager
def distant_relay(db, vhost, delay):
    """Yields a function that waits for a condition while it sends six messages a second."""
    def until(condition, seconds=40):
        def step():
            call(db, "outbox_add", "", "traffic", "1")
            return condition()

        await_until(step, seconds, lambda: (findings(db), db.sql("SELECT state, problem FROM acemq.consumers")), 0.15)

    vhost.declare("traffic")
    with SlowLink(db.cluster) as link, Relay(db, vhost, PGHOST=link.sockets, PGUSER="postgres"):
        call(db, "topology_wait", "60 s")
        until(lambda: vhost.count("traffic"))
        link.delay = delay
        yield until


@pytest.mark.long_only
@pytest.mark.parametrize("delay, queues", [
    (0.22, 2), pytest.param(0.1, 100, marks=long)])
def test_empty_queues_are_counted(plain, vhost, delay, queues):
    plain.sql("SELECT acemq.declare_queue('q' || n, 'classic') FROM generate_series(1, %s) n", (queues,))
    with distant_relay(plain, vhost, delay) as until:
        counted = "SELECT count(*) FROM acemq.queues WHERE checked_at > %s + interval '2 s'"
        began = plain.value("SELECT now()")
        until(lambda: plain.value(counted, (began,)) == 2 * queues, 35 + queues)
        assert not findings(plain)


@long
def test_an_ordered_consumer_starts_and_moves(plain, vhost):
    """Each of these needs an answer that is too quick for the broker to have made it up."""
    function = handler(plain)
    settled = "SELECT state = 'consuming' AND moving_from IS NULL FROM acemq.consumers"
    with distant_relay(plain, vhost, 0.15) as until:
        for queue in "ab":
            plain.sql("""SELECT acemq.deploy_begin('d'), acemq.declare_queue(%s, 'classic'),
                                acemq.consumer_define('c', %s, %s, '{"ordered_by": "routing_key"}');
                         SELECT acemq.deploy_end()""", (queue, queue, function))
            until(lambda: plain.value(settled))


@long
def test_the_duration_of_a_publish_ends_with_its_confirm(plain, vhost):
    def metric(part):
        return plain.value("SELECT coalesce(sum(value), 0) FROM acemq.metrics WHERE name = %s",
                           ("acemq.publish.duration." + part,))

    with distant_relay(plain, vhost, 0.5) as until:
        until(lambda: metric("count") >= 60)
        assert metric("sum") / metric("count") < 0.2
