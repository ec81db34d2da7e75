"""What a relay keeps failing at fails a check that is a ticket, until its cause is gone."""

import contextlib
import uuid

import pytest

import ladder
from checks import await_until
from consuming import WAIT, await_consumer, call, consume, publish_numbers
from dead_rows import await_rows, consume_to_table
from doctor import await_clean_doctor, await_finding, documented, findings, hint
from managed import Relay, current_status
from wall_clock import clocked_database

long = pytest.mark.long_only
JOBS = "background jobs"
COUNTING = ["dead letters", "queue backlog", "unread queues"]


@pytest.fixture
def clocked(install, broker):
    with clocked_database(broker) as db:
        db.skipped = 0
        db.vhost.declare("wake")
        yield db


def hurry_until(db, condition):
    """Move the clock on in steps too short to make a relay look silent.  A message wakes the worker."""
    def step():
        db.skipped += 4
        db.clock.set(db.skipped)
        call(db, "outbox_add", "", "wake", "1")
        return condition()

    await_until(step, WAIT, lambda: findings(db), 0.2)


def await_ticket(db, check, text):
    await_finding(db, check, text, 30)
    assert hint(db, check)
    await_clean_doctor(db, except_for=documented("Tickets"))


def detail(db, check):
    return db.value('SELECT detail FROM acemq.doctor() WHERE "check" = %s', (check,))


@pytest.mark.long_only
@pytest.mark.parametrize("exchange", ["amq.topic", pytest.param("missing", marks=long)])
def test_a_message_circles_on_the_ladder(clocked, exchange):
    db = clocked
    ladder.await_consuming(db)
    ladder.put(db.vhost, exchange=exchange, routing_key="typo")
    await_ticket(db, "scheduler", 'routing key "typo"')
    with db.vhost.channel() as channel:
        channel.exchange_declare(exchange, "topic", durable=True)
        channel.queue_bind(db.vhost.declare("late"), exchange, "typo")
    hurry_until(db, lambda: not findings(db))
    if exchange == "missing":  # one case waits for the rung
        assert db.vhost.get("late", WAIT)


@long
def test_our_own_message_is_reported_at_its_first_detour(db):
    ladder.await_consuming(db)
    db.sql("SELECT acemq.declare_exchange('news', unroutable => 'drop'), acemq.declare_exchange('orders')")
    call(db, "topology_wait", "60 s")
    db.sql("SELECT acemq.schedule_in('3 s', e, 'typo', '1', via => 'ladder') FROM unnest('{orders, news}'::text[]) e")
    await_until(lambda: db.vhost.count("acemq.schedule.10s"), WAIT)
    current_status(db)
    assert 'exchange "orders"' in findings(db)["scheduler"]


@long
@pytest.mark.parametrize("exchange, minutes_late, is_reported", [
    ("amq.topic", 10, False), ("amq.topic", 16, True), ("missing", 0, True)])
def test_a_message_that_its_sender_would_drop_is_kept(db, exchange, minutes_late, is_reported):
    ladder.await_consuming(db)
    ladder.put(db.vhost, -60 * minutes_late, exchange=exchange,
               more=ladder.header("x-schedule-unroutable", b"S", "drop"))
    assert db.vhost.get("acemq.schedule.10s", WAIT).headers["x-schedule-unroutable"] == "drop"
    await_until(lambda: ladder.counters(db)[0], WAIT)
    assert ("scheduler" in findings(db)) == is_reported


@pytest.mark.long_only
def test_a_password_that_only_new_connections_need(db):
    password = db.vhost.broker.password
    name = uuid.uuid4().hex
    db.configure(password_file=db.cluster.secret_file(name, password))
    consume(db)
    await_consumer(db, state="consuming")
    await_clean_doctor(db)
    db.cluster.secret_file(name, "outdated")
    # The connection for declarations stays open for half a second.
    await_until(lambda: (call(db, "bind", "q", "amq.topic", uuid.uuid4().hex), findings(db).get("topology"))[1],
                20, interval=1)
    await_ticket(db, "topology", "ACCESS_REFUSED")
    assert "undeclare" not in hint(db, "topology")
    db.cluster.secret_file(name, password)
    call(db, "topology_wait", "60 s")
    await_clean_doctor(db)


@contextlib.contextmanager
def no_further_connection(db):
    name, broker = f'<<"{db.vhost.name}">>', db.vhost.broker
    broker.eval(f'ok = rabbit_vhost_limit:set({name}, [{{<<"max-connections">>, 0}}], <<"acemq">>)')
    call(db, "declare_queue", "app", "classic")
    call(db, "topology_wait", "60 s")
    yield "limit"
    broker.eval(f'ok = rabbit_vhost_limit:clear({name}, <<"acemq">>)')


@contextlib.contextmanager
def a_queue_that_hangs(db):
    call(db, "declare_queue", "app.dlq", "classic", False)
    hurry_until(db, lambda: "holds 10" in findings(db).get("dead letters", ""))
    with db.vhost.broker.suspended_queue(db.vhost, "app.dlq"):
        yield "not answered"


@long
@pytest.mark.parametrize("obstacle", [no_further_connection, a_queue_that_hangs])
def test_queues_that_cannot_be_counted(clocked, obstacle):
    db = clocked
    publish_numbers(db, range(10), db.vhost.declare("app.dlq"))
    await_clean_doctor(db)
    with obstacle(db) as cause:
        hurry_until(db, lambda: findings(db).keys() >= set(COUNTING))
        for check in COUNTING:
            assert "no counts" in detail(db, check) and cause in detail(db, check) and hint(db, check)
        assert "no counts" in detail(db, "shared queues") and "shared queues" not in findings(db)
    counted = {"dead letters": '1 with dead or parked messages: queue "app.dlq" holds 10'}
    hurry_until(db, lambda: findings(db) == counted)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_queue_that_has_yet_to_be_counted_fails_nothing(db):
    call(db, "relay_pause")
    call(db, "declare_queue", "new", "classic")
    for check in COUNTING:
        assert "no counts" in detail(db, check) and check not in findings(db)


@pytest.mark.extension_only("in the plain SQL install the doctor waits for the lock")
def test_a_locked_table_is_not_taken_for_an_empty_one(db):
    db.sql("SET lock_timeout = '5 s'; SELECT acemq.doctor()")  # a session's first call waits for the row types
    with db.connect() as session:
        session.cursor().execute("LOCK acemq.consumer")
        for check in "competing consumers", "shared queues", "unread queues", "queue backlog":
            assert detail(db, check).startswith("not checked")


def keep_a_key(db):
    call(db, "idempotency_claim", "k")
    return "idempotency", "message_id", "expires_at"


def keep_a_payload(db):
    db.configure(claim_check_retention="1d")
    db.sql("SELECT acemq.claim_check_put('x'::bytea)")
    return "claim_check", "key", "created_at"


def keep_a_dead_letter(db):
    db.configure(dead_letter_retention="1d")
    consume_to_table(db, "RAISE 'no';", max_attempts=1)
    publish_numbers(db, [1])
    await_rows(db, 1)
    return "dead_letter", "id", "failed_at"


def keep_a_sent_message(db):
    db.configure(outbox_retention="1d")
    call(db, "outbox_add", "", "wake", "1")
    call(db, "outbox_sweep", "60 s")
    return "outbox", "id", "published_at"


@long
@pytest.mark.parametrize("keep", [keep_a_key, keep_a_payload, keep_a_dead_letter, keep_a_sent_message])
def test_a_foreign_key_stops_a_purge(clocked, keep):
    db = clocked
    table, key, time = keep(db)
    db.sql(f"""CREATE TABLE audit AS SELECT {key} FROM acemq.{table};
               ALTER TABLE audit ADD CONSTRAINT keeps FOREIGN KEY ({key}) REFERENCES acemq.{table} ({key});
               UPDATE acemq.{table} SET {time} = now() - interval '2 days'""")
    db.restart_worker()
    await_ticket(db, JOBS, '"keeps"')
    hurry_until(db, lambda: JOBS not in findings(db) or db.skipped > 80)
    assert db.skipped > 80, "the finding lasts"
    db.sql("ALTER TABLE audit DROP CONSTRAINT keeps")
    hurry_until(db, lambda: not findings(db))
    assert db.sql(f"SELECT FROM acemq.{table} JOIN audit USING ({key})") == []


@long
@pytest.mark.extension_only("acemq-relay stops reporting or sending instead, which other checks find")
@pytest.mark.parametrize("function, arguments, check", [("_declaration_requests", "(text, text[])", "topology"),
                                                        ("_saga_resend_overdue", "", JOBS)])
def test_a_statement_of_the_worker_keeps_failing(clocked, function, arguments, check):
    db = clocked
    call(db, "saga_define", "s", '[{"name": "a", "wait": "go", "timeout": "1 h"}]')
    await_consumer(db, "saga:s", state="consuming")
    db.sql(f"ALTER FUNCTION acemq.{function}{arguments} RENAME TO damaged")
    hurry_until(db, lambda: function in findings(db).get(check, ""))
    db.sql(f"ALTER FUNCTION acemq.damaged RENAME TO {function}")
    hurry_until(db, lambda: not findings(db))


@long
@pytest.mark.plain_only("the extension has one relay")
def test_a_spare_relay_that_cannot_connect(clocked):
    db = clocked
    secret = db.cluster.secret_file("spare", "outdated")
    with Relay(db, db.vhost, PGUSER="postgres", **db.environment | {"ACEMQ_PASSWORD_FILE": secret}):
        hurry_until(db, lambda: JOBS in findings(db))
        await_ticket(db, JOBS, "ACCESS_REFUSED")
    await_clean_doctor(db)


@long
def test_the_longest_backlog_is_named(clocked):
    db = clocked
    for name, count in ("a", 2), ("b", 30), ("c", 9):
        call(db, "declare_queue", name, "classic", False)
        call(db, "topology_wait", "60 s")
        consume(db, "", name, declare=False)
        call(db, "consumer_pause", name)
        await_consumer(db, name, state="paused")
        publish_numbers(db, range(count), name)
    for check in "queue backlog", "unread queues":
        hurry_until(db, lambda check=check: detail(db, check).startswith("3 with"))
        assert detail(db, check).endswith('"b" holds 30; for the others, see acemq.queues')
        assert "consumer_resume" in hint(db, check) and "concurrency" not in hint(db, check)


@long
def test_a_message_on_the_ladder_is_too_large_to_pass_on(db):
    ladder.await_consuming(db)
    with db.vhost.channel() as channel:  # an open channel keeps its limit
        db.vhost.broker.set_max_message_size(1000)
        try:
            db.restart_worker()
            headers = ladder.schedule_headers("", db.vhost.declare("large"), ladder.in_ms(0))
            channel.basic_publish("", ladder.DUE, bytes(2000), ladder.Properties(headers))
            await_ticket(db, "scheduler", "cannot be passed on")
        finally:
            db.vhost.broker.set_max_message_size(128 * 2 ** 20)
    assert db.vhost.get("large", WAIT)
    await_clean_doctor(db)
