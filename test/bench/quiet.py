"""What a service with little traffic costs its managed server, in instructions of the backends.

See releases.py for a baseline.  Each build has a server of its own, and they run at the same time.

Callgrind slows the backends, so a relay that pauses after each poll makes fewer polls than it otherwise would.  Measure
on an idle machine.
"""

import contextlib
import dataclasses
import functools
import json
import time
import uuid
from collections.abc import Callable, Iterator

import pika

import add
import consume
import managed
import releases
from callgrind import Counter
from checks import await_until
from cluster import Cluster, Database, fetch
from figures import figure
from pgbench import QUIET_SETTINGS
from rabbit import Vhost
from stage import Stage

WINDOW_S = 20
WARM_UP = 8  # PostgreSQL plans a statement anew for its first five executions
MANY = 1000


@dataclasses.dataclass
class Side:
    database: Database
    counter: Counter
    vhost: Vhost | None = None


@contextlib.contextmanager
def installs() -> Iterator[list[Side]]:
    """This checkout's comes first."""
    with contextlib.ExitStack() as stack:
        sides = []
        for program in releases.programs().values():
            cluster = stack.enter_context(Cluster(QUIET_SETTINGS | {"fsync": "off"}, preload=None))
            database = releases.install(cluster, "quiet", program)
            database.sql(consume.SCHEMA)
            database.sql("SELECT acemq.consumer_define('bench', 'in', 'handle', %s)", (json.dumps(consume.GUIDE),))
            database.sql("VACUUM ANALYZE")
            sides.append(Side(database, Counter(cluster)))
        yield sides


@contextlib.contextmanager
def services(stage: Stage) -> Iterator[list[Side]]:
    """The installs, each with one relay that has the default options and serves one consumer."""
    with installs() as sides, contextlib.ExitStack() as stack:
        for side, program in zip(sides, releases.programs().values()):
            side.vhost = stage.broker.vhost()
            stack.callback(stage.broker.delete_vhost, side.vhost)
            for queue in ("in", "out"):
                side.vhost.declare(queue)
            stack.enter_context(managed.Relay(side.database, side.vhost, executable=program, PGUSER="postgres"))
        for _ in range(WARM_UP):
            consume_one(sides)
        yield sides


def counted(sides: list[Side], application: str, work: Callable[[], None]) -> list[tuple[int, float]]:
    """For each side, the instructions and the seconds from a reading before the work to one after it."""
    def read() -> list[tuple[float, int]]:
        return [(time.monotonic(), side.counter.read(application)) for side in sides]

    before = read()
    work()
    return [(count, ended - begun) for (begun, _), (ended, count) in zip(before, read())]


def consume_one(sides: list[Side]) -> None:
    handled = [side.database.value("SELECT count(*) FROM effects") for side in sides]
    for side in sides:
        with side.vhost.channel() as channel:
            channel.confirm_delivery()
            channel.basic_publish("", "in", add.PAYLOAD, pika.BasicProperties(
                content_type="application/json", message_id=str(uuid.uuid4())))
    for side, count in zip(sides, handled):
        consume.await_count(side.database, "SELECT count(*) FROM effects", count + 1)


def send_each_second(sides: list[Side], count: int) -> None:
    """The pause is no multiple of the poll interval, so the messages meet the relay in all phases."""
    for _ in range(count):
        next_at = time.monotonic() + 1.03
        for side in sides:
            side.database.sql("SELECT acemq.outbox_add('', 'out', %s)", (add.PAYLOAD,))
        time.sleep(max(next_at - time.monotonic(), 0))
    for side in sides:
        side.vhost.drain("out", count, timeout=60)


def idle_rates(sides: list[Side]) -> list[float]:
    """Instructions a second, once the relays have come to rest."""
    time.sleep(5)
    return [count / seconds for count, seconds in counted(sides, "acemq", lambda: time.sleep(WINDOW_S))]


def compared(name: str, counts: list[float]) -> dict:
    return figure(name, "instructions", *([count] for count in counts))


def idle(stage: Stage) -> Iterator[dict]:
    with services(stage) as sides:
        yield compared("An idle minute of one relay with one consumer", [60 * rate for rate in idle_rates(sides)])
        for side in sides:
            side.database.sql("SELECT acemq.declare_queue('in' || n),"
                              " acemq.consumer_define('c' || n, 'in' || n, 'handle', %s)"
                              " FROM generate_series(2, 20) n", (json.dumps(consume.GUIDE),))
        time.sleep(10)  # they subscribe, and are reported
        yield compared("The same with 20 consumers", [60 * rate for rate in idle_rates(sides)])


def lone_send(stage: Stage) -> Iterator[dict]:
    """What the relay's backend does beyond its idle work."""
    with services(stage) as sides:
        send_each_second(sides, WARM_UP)
        rates = idle_rates(sides)
        busy = counted(sides, "acemq", lambda: send_each_second(sides, WINDOW_S))
        yield compared("One message sent by an idle relay",
                       [(count - rate * seconds) / WINDOW_S for (count, seconds), rate in zip(busy, rates)])


def lone_consume(stage: Stage) -> Iterator[dict]:
    """What the handlers' backends do, which includes ending and starting one."""
    def wait_and_consume() -> None:
        time.sleep(WINDOW_S)
        consume_one(sides)
        await_rounds()

    def await_rounds() -> None:
        for side in sides:
            await_until(functools.partial(side.database.value, "SELECT bool_and(state = 'idle') FROM pg_stat_activity"
                                          " WHERE application_name = 'acemq handler'"), 60, interval=0.1)

    with services(stage) as sides:
        await_rounds()
        yield compared(f"One message consumed after {WINDOW_S} s without any",
                       [count for count, _ in counted(sides, "acemq handler", wait_and_consume)])


def per_message(side: Side, query: str, runs: int, messages: int) -> float:
    """The query is prepared, and adds so many messages in each transaction."""
    session = side.database.connect(autocommit=True, application_name="producer")
    fetch(session, f"PREPARE query AS {query}")
    for count in (1 if messages > 1 else WARM_UP, runs):
        side.counter.read("producer")
        for _ in range(count):
            fetch(session, "EXECUTE query")
    return side.counter.read("producer") / runs / messages


def first_call(side: Side) -> float:
    """That of a new session, without its login."""
    session = side.database.connect(autocommit=True, application_name="newcomer")
    side.counter.read("newcomer")
    fetch(session, f"SELECT {add.CALL}")
    return side.counter.read("newcomer")


def adding(_stage: Stage) -> Iterator[dict]:
    with installs() as sides:
        yield compared("`outbox_add`", [per_message(side, f"SELECT {add.CALL}", 100, 1) for side in sides])
        yield compared("`outbox_add`, the first of a session", [first_call(side) for side in sides])
        in_one = [per_message(side, f"SELECT count({add.CALL}){add.MANY}", 1, MANY) for side in sides]
        yield compared("`outbox_add`, many in a statement", in_one)
        together = (f"SELECT cardinality(acemq.outbox_add_many('orders', 'order.placed', headers => '{add.HEADERS}',"
                    f" payloads => array_fill(jsonb '{add.PAYLOAD}', '{{{MANY}}}')))")
        yield compared("`outbox_add_many`", [per_message(side, together, 1, MANY) for side in sides])
