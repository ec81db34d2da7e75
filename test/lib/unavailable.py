"""Make a queue unavailable, as a stream is after a restart of the broker, for as long as a test wants."""

import contextlib

import pytest


@contextlib.contextmanager
def unavailable(vhost, queue):
    """The broker keeps the queue's durable record and lacks the one for routing, as it does when it starts."""
    broker = vhost.broker
    if broker.eval("catch rabbit_khepri:is_enabled()") == "true":
        pytest.skip("a broker with Khepri has no such state")
    name = f'rabbit_misc:r(<<"{vhost.name}">>, queue, <<"{queue}">>)'
    broker.eval(f"[Q] = mnesia:dirty_read(rabbit_queue, {name}), application:set_env(tests, '{queue}', Q), "
                f"ok = mnesia:dirty_delete(rabbit_queue, {name})")
    try:
        yield
    finally:
        broker.eval(f"{{ok, Q}} = application:get_env(tests, '{queue}'), ok = mnesia:dirty_write(rabbit_queue, Q)")
