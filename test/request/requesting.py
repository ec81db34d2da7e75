"""Helpers for the tests of functions that wait for the broker."""

import contextlib
import json
import threading

import pika

from cluster import fetch
from failures import error_of


def reply(channel, request, body, **properties):
    """Answer as RabbitMQ's RPC tutorial does: by the reply-to and correlation-id properties."""
    properties.setdefault("correlation_id", request.correlation_id)
    channel.basic_publish("", request.reply_to, body, pika.BasicProperties(**properties))


@contextlib.contextmanager
def server(db, answer=reply, queue="q"):
    """A pika server that calls answer(channel, properties, body); by default an echo.  Yields the properties seen."""
    seen, stop = [], threading.Event()

    def run():
        with db.vhost.channel() as channel:
            for method, properties, body in channel.consume(queue, auto_ack=True, inactivity_timeout=0.05):
                if stop.is_set():
                    return
                if method:
                    seen.append(properties)
                    answer(channel, properties, body)

    db.vhost.declare(queue)
    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    try:
        yield seen
    finally:
        stop.set()
        thread.join(60)


@contextlib.contextmanager
def disk_alarm(broker):
    """Publishers are blocked while it lasts."""
    alarm = "{resource_limit, disk, node()}"
    broker.eval(f"rabbit_alarm:set_alarm({{{alarm}, []}}), rabbit_alarm:get_alarms()")
    try:
        yield
    finally:
        broker.eval(f"rabbit_alarm:clear_alarm({alarm}), rabbit_alarm:get_alarms()")


def ask(session, payload=1, queue="q", timeout="60 s"):
    return fetch(session, "SELECT acemq.request('', %s, %s, %s)", (queue, json.dumps(payload), timeout))[0][0]


def fails(sqlstate, function, *arguments, **options):
    """The call raises this SQLSTATE; the text of the error."""
    error = error_of(function, *arguments, **options)
    assert error.pgcode == sqlstate, error.pgerror
    return error.pgerror


def reply_queues(db):
    """How many queues are named like a reply queue."""
    return int(db.vhost.broker.eval('length([1 || {resource, _, _, <<"acemq-reply-", _/binary>>} <- '
                                    f'rabbit_amqqueue:list_names(<<"{db.vhost.name}">>)])'))
