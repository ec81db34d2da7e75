"""acemq-relay behind a pooler in session mode that has fewer connections than it wants."""

import contextlib
import itertools

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, consumer, handler, publish_numbers
from managed import OPERATOR, Relay
from pooler import PgBouncer


@contextlib.contextmanager
def consuming_through(db, vhost, pool_size):
    db.vhost = vhost
    vhost.declare("q")
    db.sql("SELECT acemq.grant_access(%s, 'consumer'), acemq.consumer_create('q', 'q', %s, run_as => %s,"
           " concurrency => 4, timeout => '5 s')", (OPERATOR, handler(db, "PERFORM pg_sleep(0.02);"), OPERATOR))
    with contextlib.closing(PgBouncer(db.cluster, db.cluster.sockets, OPERATOR, resets=False)) as pooler:
        with open(pooler.config, "a") as config:
            config.write(f"pool_mode = session\ndefault_pool_size = {pool_size}\n")
        pooler.restart()
        with Relay(db, vhost, command="consume", **pooler.environment()) as relay:
            yield relay


@pytest.mark.long_only
def test_no_message_waits_for_a_connection_that_the_pool_lacks(plain, vhost):
    """Further messages keep the pool's connections in use, so a message that waits for one is repeated at best."""
    later = itertools.count(40, 4)

    def has_handled_the_first():
        first = next(later)
        publish_numbers(plain, range(first, first + 4))
        return plain.value("SELECT count(*) = 40 FROM effects WHERE (payload -> 'n')::int < 40")

    with consuming_through(plain, vhost, 3) as relay:
        await_consumer(plain, state="consuming")
        publish_numbers(plain, range(40))
        await_until(has_handled_the_first, WAIT, interval=0.2)
        assert plain.sql("SELECT id FROM effects WHERE redelivered") == []
        assert await_consumer(plain, acked=next(later))["last_error"] is None
        assert "a pooler may have no free connection" in relay.logged()


@pytest.mark.long_only
def test_a_pool_without_a_connection_for_handlers_is_reported(plain, vhost):
    with consuming_through(plain, vhost, 1):
        publish_numbers(plain, range(5))
        await_until(lambda: "no progress" in str(consumer(plain)["problem"]), WAIT, lambda: consumer(plain), 0.5)
        await_until(lambda: "pooler" in str(consumer(plain)["last_error"]), WAIT, lambda: consumer(plain), 0.5)
