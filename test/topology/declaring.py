"""Helpers for tests of declarations."""

import pika

SHOP = """SELECT acemq.bind('billing', 'orders', 'order.*'), acemq.declare_queue('billing', 'classic'),
                 acemq.declare_exchange('orders', unroutable => 'drop')"""
ORDER = "SELECT acemq.outbox_add('orders', 'order.placed', '1')"


def states(db):
    return dict(db.sql("SELECT name, state FROM acemq.topology"))


def exists(vhost, queue):
    try:
        vhost.count(queue)
    except pika.exceptions.ChannelClosedByBroker:
        return False
    return True
