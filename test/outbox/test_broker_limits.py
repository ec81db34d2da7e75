"""Under the broker's limits sending comes first, and counting the queues takes little and never invents a count."""

import contextlib

import psycopg2
import pytest

from checks import await_until
from consuming import call, publish_numbers
from either_relay import SWEEP, WAIT
from on_call import await_queues, queues
from preload import preempted_database

long = pytest.mark.long_only


@contextlib.contextmanager
def connection_limit(site, limit):
    name, broker = f'<<"{site.vhost.name}">>', site.vhost.broker
    broker.eval(f'ok = rabbit_vhost_limit:set({name}, [{{<<"max-connections">>, {limit}}}], <<"acemq">>)')
    yield
    broker.eval(f'ok = rabbit_vhost_limit:clear({name}, <<"acemq">>)')


@contextlib.contextmanager
def channel_limit(site, limit):
    """The limit is one of the user, whom all tests share, so it allows for the channels that others have left open."""
    broker = site.vhost.broker
    limit += int(broker.eval('rabbit_channel_tracking:count_tracked_items_in({user, <<"acemq">>})'))
    broker.eval(f'rabbit_auth_backend_internal:set_user_limits(<<"acemq">>, #{{<<"max-channels">> => {limit}}}, <<>>)')
    try:
        yield
    finally:
        broker.eval('rabbit_auth_backend_internal:clear_user_limits(<<"acemq">>, <<"all">>, <<>>)')


def declare_and_send(site, queue):
    site.sql(f"""SELECT acemq.declare_exchange('e'), acemq.declare_queue('{queue}', 'classic'),
                        acemq.bind('{queue}', 'e', '{queue}'), acemq.outbox_add('e', '{queue}', '1')""")
    site.sql(SWEEP)


@pytest.mark.long_only
@pytest.mark.parametrize("limit, scheduler", [(2, "off"), (1, "on"), pytest.param(2, "on", marks=long)])
def test_a_connection_limit_stops_no_declaration_and_no_message(site, limit, scheduler):
    """RabbitMQ 3 answers the first declaration by closing the connection."""
    with connection_limit(site, limit):
        site.sql("SELECT acemq.declare_exchange('bad', 'x-no-plugin')")
        site.start(scheduler=scheduler)
        for queue in "ab":
            declare_and_send(site, queue)
        assert site.sql("SELECT name FROM acemq.topology WHERE state <> 'applied'") == [("bad",)]
    assert site.vhost.count("a") >= 1 and site.vhost.count("b") >= 1


@pytest.mark.long_only
def test_the_relay_takes_the_connection_of_another_job(site):
    with contextlib.ExitStack() as stack:
        site.start()
        declare_and_send(site, "a")
        site.proxy.link("scheduler")
        stack.enter_context(connection_limit(site, 1))
        site.proxy.link("relay").reset()
        declare_and_send(site, "b")
        assert "leaves no room for the relay" in site.logged()
    assert site.vhost.count("b") == 1


def test_a_consumer_takes_the_connection_of_the_scheduler(db):
    with connection_limit(db, 2):
        db.await_state("idle", timeout=60)
        db.sql("""CREATE TABLE seen (n jsonb);
                  CREATE FUNCTION note(n jsonb) RETURNS void LANGUAGE sql AS 'INSERT INTO public.seen VALUES (n)';
                  SELECT acemq.declare_queue('q', 'classic'), acemq.consumer_create('c', 'q', 'note'),
                         acemq.outbox_add('', 'q', '1')""")
        await_until(lambda: db.sql("SELECT FROM seen"), 60)


@pytest.mark.parametrize("limit", [20, 3])
@long
def test_queues_are_counted_under_a_channel_limit(site, limit):
    for n in range(40):
        call(site, "declare_queue", f"q{n}", "classic")
    with channel_limit(site, limit):
        site.start(scheduler="on" if limit == 20 else "off")
        await_queues(site, {f"q{n}{suffix}": (0, 0) for n in range(40) for suffix in ("", ".dlq")})
        if site.built_in:
            await_until(lambda: site.sql("SELECT messages FROM acemq.queue_info('q0')") == [(0,)], 30,
                        ignoring=psycopg2.Error)


@long
def test_more_queues_hang_than_the_poller_has_channels(site):
    names = [site.vhost.declare(f"q{n:02}") for n in range(11)]
    for name in names:
        call(site, "declare_queue", name, "classic", dead_letter=False)
    site.sql("UPDATE acemq.declaration SET definition = definition || '{\"arguments\": {}}'")
    with contextlib.ExitStack() as stack:
        for name in names[:-1]:
            stack.enter_context(site.vhost.broker.suspended_queue(site.vhost, name))
        site.start()
        await_queues(site, {**dict.fromkeys(names, (None, None)), names[-1]: (0, 0)})


@pytest.mark.long_only
def test_a_quorum_queue_that_does_not_answer_is_not_counted_as_empty(site):
    site.vhost.declare("slow", x_queue_type="quorum")
    publish_numbers(site, range(3), "slow")
    call(site, "declare_queue", "slow", dead_letter=False)
    call(site, "declare_queue", "witness", "classic", dead_letter=False)
    site.vhost.declare("witness", x_queue_type="classic")
    broker = site.vhost.broker
    process = (f'{{ok, Q}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"{site.vhost.name}">>, queue, <<"slow">>)), '
               "{Name, _} = amqqueue:get_pid(Q), ")
    broker.eval(process + "ok = sys:suspend(Name)")
    try:
        assert site.vhost.count("slow") == 0
        site.start()
        await_until(lambda: queues(site)["witness"] == (0, 0), 60)
        assert queues(site)["slow"] == (None, None)
        if site.built_in:
            with pytest.raises(psycopg2.Error, match="does not answer"):
                site.sql("SELECT * FROM acemq.queue_info('slow')")
    finally:
        broker.eval(process + "ok = sys:resume(Name)")
    site.sql(WAIT)


@long
@pytest.mark.extension_only("the plain SQL install has no queue_info")
def test_a_preempted_process_does_not_count_a_silent_queue_as_empty(broker):
    with preempted_database(broker, 150) as db:
        db.vhost.declare("slow", x_queue_type="quorum")
        publish_numbers(db, range(3), "slow")
        with broker.suspended_queue(db.vhost, "slow"), pytest.raises(psycopg2.Error, match="does not answer"):
            db.sql("SELECT * FROM acemq.queue_info('slow')")
