"""The instructions that the backends of acemq-relay execute for each message of a backlog.

acemq-relay sizes its rounds by how long the last one took on the server's clock.  That clock is slowed down more than
callgrind slows the server, so the rounds are as large as on a fast machine.
"""

import contextlib
import json

import consume
from callgrind import Counter
from checks import await_until
from cluster import Cluster, fetch
from figures import figure
from managed import plain_database
from pgbench import QUIET_SETTINGS
from stage import BODY, EXCHANGE, QUEUE, ROUTING_KEY, WINDOW, build, json_body

EFFECTS = "SELECT count(*) FROM effects"
DEAD_LETTERS = "SELECT count(*) FROM acemq.dead_letter WHERE consumer = 'bench'"


@contextlib.contextmanager
def counted_database():
    with Cluster(QUIET_SETTINGS | {"fsync": "off"}, preload=None) as cluster:
        with plain_database(cluster, "instructions") as database:
            database.is_plain = True
            database.sql(consume.SCHEMA)
            database.sql("VACUUM ANALYZE")
            cluster.server_environment["LD_PRELOAD"] = build("slow_clock.so")
            database.counter = Counter(cluster)
            yield database


def per_message(stage, database, receiving, warm_up, count, application="acemq handler", done=EFFECTS):
    """Counts between two readings, before each of which the backends have handled all messages and are idle."""
    def handle(messages, total):
        stage.baseline("publish", count=messages, window=WINDOW)
        await_until(lambda: database.value(
            f"SELECT ({done}) = %s AND bool_and(state = 'idle') FROM pg_stat_activity"
            " WHERE application_name IN ('acemq handler', 'baseline')", (total,)), 600, interval=0.5)
        return database.counter.read(application)

    consume.empty_tables(database)
    stage.fresh_queue("quorum")
    with receiving:
        handle(warm_up, warm_up)
        return [handle(count, warm_up + count) / count]


def add_backlog(database, count, key):
    database.sql("INSERT INTO acemq.outbox (exchange, routing_key, ordering_key, body)"
                 f" SELECT %s, %s, {key}, %s FROM generate_series(1, %s) n",
                 (EXCHANGE, ROUTING_KEY, json_body(BODY), count))


def per_sent_message(counter, database):
    """The calls of a relay that has half of its messages confirmed every 60 ms, until the outbox is empty.

    The program itself would make many more heartbeats and polls for each message under callgrind.
    """
    session = database.connect(True, application_name="sender")
    fetch(session, "PREPARE claim AS SELECT id, next_sweep, length(record_send(c)) FROM acemq._relay_claim("
                   "'relay', '1 h', $1, 16000000, $2, '{}', $3,"
                   " $4::jsonb || jsonb_build_object('at', clock_timestamp() - interval '60 ms')) c")
    bookmark = json.dumps({"settled": database.value("SELECT max(id) FROM acemq.outbox")})
    holding, sweep, sent = [], None, 0

    def array(ids):
        return "{" + ",".join(map(str, ids)) + "}"

    def claim(room):
        return fetch(session, "EXECUTE claim (%s, %s, %s, %s)", (room, array(holding), bookmark, sweep))

    claim(1)  # which makes the plans
    counter.read("sender")
    while (rows := claim(WINDOW - len(holding))) or holding:
        sweep = next((state for id, state, _ in rows if id is None), None)
        holding += [id for id, _, _ in rows if id is not None]
        confirmed = (len(holding) + 1) // 2 if rows else len(holding)
        fetch(session, "SELECT acemq._relay_report('relay', %s, '{}', '{}', '{}', '{}')",
              (array(holding[:confirmed]),))
        del holding[:confirmed]
        sent += confirmed
    return [counter.read("sender") / sent]


def sending(stage):
    with counted_database() as database:
        for name, key in ("A message sent from a backlog", "NULL"), ("The same with an ordering key each", "n"):
            database.sql("TRUNCATE acemq.outbox")
            add_backlog(database, stage.size(10_000), key)
            yield figure(name, "instructions", per_sent_message(database.counter, database))


def single_messages(stage):
    with counted_database() as database:
        receiving = consume.consumer(stage, database, QUEUE, "handle", consume.GUIDE)
        yield figure("A message", "instructions", per_message(stage, database, receiving, 200, 500))


def shared_calls(stage):
    with counted_database() as database:
        receiving = consume.consumer(stage, database, QUEUE, "handle", consume.SHARED)
        yield figure("A message in a shared transaction", "instructions",
                     per_message(stage, database, receiving, 500, 2_000))


def batches(stage):
    with counted_database() as database:
        receiving = consume.consumer(stage, database, QUEUE, "handle_many", consume.BATCHES)
        ours = per_message(stage, database, receiving, 1_500, 2_500)
        receiving = consume.array_client(stage, database, QUEUE, 1_000_000)
        arrays = per_message(stage, database, receiving, 1_500, 2_500, "baseline")
        yield figure("A message in a batch", "instructions", ours, arrays)


def failures(stage):
    """This includes the program's other connection, which examines a failure and stores the dead letter."""
    with counted_database() as database:
        receiving = consume.consumer(stage, database, QUEUE, "fail", {"dead_letters": "table"})
        yield figure("A message that fails", "instructions",
                     per_message(stage, database, receiving, 10, 50, "acemq", DEAD_LETTERS))
