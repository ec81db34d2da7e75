"""acemq-relay as with a managed server: the database and the broker are a network away, and a commit takes time.

The baselines are the C clients, at the same distance, on one connection and on eight.
"""

import collections
import contextlib
import functools
import os
import socket

import consume
import processes
import relay
from figures import figure
from managed import plain_database
from pgbench import alternate, cpu_seconds
from stage import BODY, EXCHANGE, HAND_WRITTEN, ROUTING_KEY, json_body

COMMIT_US = 2000
POLLED_ROWS = 100
TUNED = consume.GUIDE | {"prefetch": 500}

# The options of a C client and the environment of acemq-relay that lead through the proxies, and their processes.
Route = collections.namedtuple("Route", "client program proxies")


@contextlib.contextmanager
def route(stage, milliseconds, cluster=None):
    """With round trips of this length.  Only the server's user can enter the directory of the database's proxy."""
    cluster = cluster or stage.cluster
    sockets = processes.new_dir("link", cluster.user, 0o700)
    name = f".s.PGSQL.{cluster.port}"

    def delaying(listener, **target):
        return stage.running("delay", pass_fds=[listener.fileno()], listener=listener.fileno(),
                             gap_us=milliseconds * 1000, **target)

    with socket.create_server(os.path.join(sockets, name), family=socket.AF_UNIX) as database, \
            socket.create_server(("127.0.0.1", 0)) as broker, \
            delaying(database, socket=os.path.join(cluster.sockets, name)) as first, delaying(broker) as second:
        port = broker.getsockname()[1]
        yield Route({"sockets": sockets, "port": port},
                    {"PGHOST": sockets, "ACEMQ_URL": stage.vhost.url(password=stage.broker.password, port=port)},
                    first + second)


@contextlib.contextmanager
def slow_commits(stage):
    """A plain install in which every flush of the WAL waits first."""
    with plain_database(stage.cluster, "distant") as database:
        database.is_plain = True
        database.sql(consume.SCHEMA + HAND_WRITTEN)
        database.sql(f"ALTER DATABASE distant SET commit_delay = {COMMIT_US};"
                     "ALTER DATABASE distant SET commit_siblings = 0")
        yield database


def consuming(stage):
    with slow_commits(stage) as database, route(stage, 1) as near, route(stage, 5) as far:
        def ours(count, options, way):
            return consume.ours(stage, database, stage.size(count), "handle", options, **way.program)

        def client(count, connections, way):
            return consume.client(stage, database, stage.size(count), connections, **way.client)

        runs = consume.compare(stage, {
            "near.1": client(200, 1, near), "near.8": client(2_000, 8, near), "near": ours(8_000, consume.GUIDE, near),
            "near.four": ours(8_000, consume.GUIDE | {"concurrency": 4}, near), "near.tuned": ours(8_000, TUNED, near),
            "far.1": client(100, 1, far), "far.8": client(1_000, 8, far), "far": ours(4_000, consume.GUIDE, far),
            "far.tuned": ours(8_000, TUNED, far)})
    for name, side, way in (("Consuming at 1 ms", "near", "near"),
                            ("Consuming at 1 ms, `concurrency` 4", "near.four", "near"),
                            ("Consuming at 1 ms, `prefetch` 500", "near.tuned", "near"),
                            ("Consuming at 5 ms", "far", "far"),
                            ("Consuming at 5 ms, `prefetch` 500", "far.tuned", "far")):
        yield figure(name, "messages/s", runs[side], runs[way + ".1"], runs[way + ".8"])


def poller_rate(stage, database, count, connections, rows, way):
    database.sql("TRUNCATE hand_written")
    database.sql("INSERT INTO hand_written (message_id, exchange, routing_key, body, content_type)"
                 " SELECT gen_random_uuid(), %s, %s, %s, 'application/json' FROM generate_series(1, %s)",
                 (EXCHANGE, ROUTING_KEY, json_body(BODY), count))
    database.sql("CHECKPOINT")
    stage.fresh_queue("quorum")
    with stage.running("poller", database, connections, burst=rows, **way.client):
        return relay.drain_rate(database, "hand_written", count)


def sending(stage):
    count, fewer, few = stage.size(20_000), stage.size(5_000), stage.size(150)
    with slow_commits(stage) as database:
        ours = functools.partial(relay.program_rate, stage, database)
        poller = functools.partial(poller_rate, stage, database)
        for milliseconds in (1, 5):
            with route(stage, milliseconds) as way:
                sides = {1: functools.partial(poller, fewer, 1, POLLED_ROWS, way),
                         "ours": functools.partial(ours, count, **way.program),
                         8: functools.partial(poller, count, 8, POLLED_ROWS, way)}
                if milliseconds == 1:
                    sides |= {"one key": functools.partial(ours, few, "key", **way.program),
                              "one by one": functools.partial(poller, few, 1, 1, way)}
                runs = alternate(stage.rounds, sides)
            yield figure(f"Sending at {milliseconds} ms", "messages/s", runs["ours"], runs[1], runs[8])
            if "one key" in runs:
                yield figure("Sending at 1 ms, one ordering key", "messages/s", runs["one key"], runs["one by one"])


def proxy(stage):
    """Shows that the proxies are not what limits a rate: one without a delay against none, and their CPU time."""
    count = stage.size(8_000)
    with slow_commits(stage) as database, route(stage, 0) as way:
        runs = consume.compare(stage, {
            "ours": consume.ours(stage, database, count, "handle", TUNED, **way.program),
            "ours.direct": consume.ours(stage, database, count, "handle", TUNED),
            "client": consume.client(stage, database, count // 2, 8, **way.client),
            "client.direct": consume.client(stage, database, count // 2, 8)})
        used = sum(cpu_seconds(process.pid) for process in way.proxies)
    yield figure("`acemq-relay` through proxies without a delay", "messages/s", runs["ours"], runs["ours.direct"])
    yield figure("8 plain connections through them", "messages/s", runs["client"], runs["client.direct"])
    yield figure("The proxies' CPU time per message", "us", [1e6 * used / (stage.rounds * count * 3 // 2)])
