"""The rate of both relays on committed rows, against a plain publisher with confirms and the same window.

Rows are put in while the relay does not send.  Each run has a queue of its own, fresh
and without a consumer, and begins when the broker has finished with the last one.

May depend on: stage.py, figures.py, test/lib.
"""

import concurrent.futures
import time

from checks import await_until
from figures import figure
from managed import Relay, plain_database
from pgbench import alternate
from stage import BODY, EXCHANGE, ORIGIN, QUEUE, ROUTING_KEY, WINDOW, json_body


def wire_form(stage, database):
    """The two sides' messages must be alike: same properties, same headers, same kinds."""
    stage.fresh_queue("classic")
    stage.fill(database, 1, BODY)
    stage.baseline("watch", database, count=1)
    ours = stage.vhost.get(QUEUE)
    stage.baseline("publish", count=1, window=1, body=BODY)
    plain = stage.vhost.get(QUEUE)

    def form(message):
        properties = {name: len(str(value)) for name, value in vars(message.properties).items()
                      if value is not None and name not in ("headers", "exact", "kinds")}
        lengths = {name: len(str(value)) for name, value in message.headers.items()}
        return properties, sorted(message.kinds.items()), lengths, message.exchange, message.routing_key, len(message.body)

    if form(ours) != form(plain):
        raise AssertionError(f"the two sides send different messages:\n{form(ours)}\n{form(plain)}")


def fill(stage, database, count, ordering_key=None):
    database.sql("TRUNCATE acemq.outbox")
    database.sql("SELECT count(acemq.outbox_add(%s, %s, %s, ordering_key => %s)) FROM generate_series(1, %s)",
                 (EXCHANGE, ROUTING_KEY, json_body(BODY), ordering_key, count))
    database.sql("CHECKPOINT")
    stage.fresh_queue("quorum")


def drain_rate(database, table, count):
    """From the deletion of a row at a tenth of the table to that of its last.  The table has `count` rows at first."""
    last = database.value("SELECT currval(pg_get_serial_sequence(%s, 'id'))", (table,))

    def deleted_at(row):
        await_until(lambda: not database.sql(f"SELECT FROM {table} WHERE id = {row}"), 600, "the rows are sent", 0.01)
        return time.monotonic()

    began = deleted_at(last - count * 9 // 10)
    return count * 9 // 10 / (deleted_at(last) - began)


def built_in_rate(stage, database, count, ordering_key=None):
    stage.pause(database)
    fill(stage, database, count, ordering_key)
    database.sql("SELECT acemq.relay_resume()")
    return drain_rate(database, "acemq.outbox", count)


def program_rate(stage, database, count, ordering_key=None, **environment):
    fill(stage, database, count, ordering_key)
    with Relay(database, stage.vhost, **environment) as relay:
        rate = drain_rate(database, "acemq.outbox", count)
        relay.stop()
    return rate


def keyed_rate(stage, database, count, live_rate):
    """That of acemq-relay on a backlog with a key for each message, while so many others are added each second."""
    database.sql("TRUNCATE acemq.outbox")
    database.sql("INSERT INTO acemq.outbox (exchange, routing_key, ordering_key, body) SELECT %s, %s, n, %s"
                 " FROM generate_series(1, %s) n", (EXCHANGE, ROUTING_KEY, json_body(BODY), count))
    database.sql("CHECKPOINT")
    stage.fresh_queue("quorum")
    adding = database.connect(True).cursor()

    def reached(messages):
        await_until(lambda: stage.vhost.count(QUEUE) >= messages, 600, interval=0.05)
        return time.monotonic()

    with Relay(database, stage.vhost), concurrent.futures.ThreadPoolExecutor(1) as pool:
        began, ended = pool.submit(reached, count // 10), pool.submit(reached, count)
        while live_rate and not ended.done():
            adding.execute("SELECT acemq.outbox_add('', 'others', '1')")
            time.sleep(1 / live_rate)
        return count * 0.9 / (ended.result() - began.result())


def beside_live_traffic(stage):
    count = stage.size(30_000)
    stage.vhost.declare("others")
    with plain_database(stage.cluster, "plain") as plain:
        runs = alternate(stage.rounds, {"live": lambda: keyed_rate(stage, plain, count, 10),
                                        "alone": lambda: keyed_rate(stage, plain, count, 0)})
    stage.vhost.delete("others")
    yield figure("`acemq-relay`, a key each, beside 10 other messages a second", "messages/s",
                 runs["live"], runs["alone"])


def publisher_rate(stage, count, window):
    stage.fresh_queue("quorum")
    return stage.baseline("publish", count=count, window=window, body=BODY)["rate"]


def measure(stage):
    count, few = stage.size(30_000), stage.size(500)
    with stage.database("relay", acemq__origin=ORIGIN) as extension, plain_database(stage.cluster, "plain") as plain:
        wire_form(stage, extension)
        runs = alternate(stage.rounds, {"built in": lambda: built_in_rate(stage, extension, count),
                                        "publisher": lambda: publisher_rate(stage, count, WINDOW),
                                        "program": lambda: program_rate(stage, plain, count),
                                        "one key": lambda: built_in_rate(stage, extension, few, "key"),
                                        "one by one": lambda: publisher_rate(stage, few, 1)})
    yield figure("Extension: Send a backlog", "messages/s", runs["built in"], runs["publisher"])
    yield figure("Plain install: Send a backlog", "messages/s", runs["program"], runs["publisher"])
    yield figure("Extension: Send one ordering key", "messages/s", runs["one key"], runs["one by one"])
