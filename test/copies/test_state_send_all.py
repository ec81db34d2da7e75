"""state_send_all beside writers, locks and interruptions."""

import concurrent.futures
import json
import re

import psycopg2
import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, role
from publishing import SENT, TABLES, assert_exact, copy_of, error_of, gone, live, sent, trigger, triggers

SEND_ALL = "CALL acemq.state_send_all('x', 'order', 'order_state')"
ORDERS = "INSERT INTO orders SELECT generate_series(1, {});"


@pytest.fixture
def pool():
    with concurrent.futures.ThreadPoolExecutor() as executor:
        yield executor


def start(pool, db, **options):
    """The session of a running call, and its future."""
    session = db.connect(True, options="-c statement_timeout=120s", **options)
    return session, pool.submit(fetch, session, SEND_ALL)


def await_wait(db, session, kind):
    await_until(lambda: db.sql("SELECT FROM pg_stat_activity WHERE pid = %s AND wait_event_type = %s",
                               (session.info.backend_pid, kind)), WAIT, f"a wait for a {kind}")


def test_it_sends_every_row_and_each_id_that_has_gone(shop):
    shop.sql("INSERT INTO orders VALUES (10);" + triggers() + ORDERS.format(3) + "DELETE FROM orders WHERE id = 2;"
             "ALTER TABLE orders DISABLE TRIGGER publish; DELETE FROM orders WHERE id = 3;"
             "SELECT acemq.state_add('x', 'other', 'orders', 4);"
             "CREATE VIEW by_text AS SELECT 'a' AS id; SELECT acemq.state_add('y', 'order', 'by_text', 'a')")
    with role(shop, "producer") as name:
        session = shop.connect(True, user=name, options="-c default_transaction_isolation=serializable")
        assert error_of(session, SEND_ALL).pgcode == "42501"
        shop.sql(f"GRANT SELECT ON order_state TO {name}; DELETE FROM acemq.outbox")
        ((revision,),) = fetch(session, SEND_ALL)
        assert session.notices == ["NOTICE:  sent 4 of 4 ids\n",
                                   f"NOTICE:  all rows were sent, beginning at revision {revision}\n"]
    bodies = [body for (body,) in shop.sql(SENT)]
    assert min(body.pop("revision") for body in bodies) > revision
    assert bodies == [live(1), gone(2), gone(3), live(10)]
    assert sent(shop.connect(True), f"DO $$ DECLARE r bigint; BEGIN {SEND_ALL[:-1]}, revision => r); END $$") == bodies


def test_it_warns_of_a_name_or_exchange_that_no_trigger_has(shop):
    shop.sql(triggers())
    session = shop.connect(True)
    for exchange, name in [("x", "order"), ("x", "orders"), ("x", "orde"), ("", "order"), ("order", "order_state")]:
        fetch(session, "CALL acemq.state_send_all(%s, %s, 'order_state')", (exchange, name))
        assert any("no trigger" in notice for notice in session.notices) == ((exchange, name) != ("x", "order"))
        session.notices.clear()


@pytest.mark.parametrize("statements, code", [
    (f"BEGIN; {SEND_ALL}", "2D000"),
    ("CALL acemq.state_send_all('x', '', 'order_state')", "22023"),
    ("CALL acemq.state_send_all('x', 'n', 'lines')", "42703"),
    ("CALL acemq.state_send_all('x', 'n', 'without_id')", "22004"),
])
def test_what_it_refuses(shop, statements, code):
    shop.sql("CREATE VIEW without_id (id) AS VALUES ('a'), (NULL)")
    error = error_of(shop.connect(True), statements)
    assert error.pgcode == code and error.diag.message_hint and shop.sql(SENT) == []


@pytest.mark.parametrize("value, code", [("1 / (id - 777)", "22012"), ("checked(id)", "P0004")])
def test_it_names_the_id_whose_row_fails(shop, value, code):
    shop.sql(ORDERS.format(1000) + "CREATE FUNCTION checked(id int) RETURNS int LANGUAGE plpgsql STABLE"
             f" AS 'BEGIN ASSERT id <> 777; RETURN 1; END'; CREATE VIEW v AS SELECT id, {value} FROM orders")
    error = error_of(shop.connect(True), "CALL acemq.state_send_all('x', 'order', 'v')")
    assert error.pgcode == code and 'id "777" of public.v' in error.diag.message_primary and error.diag.message_hint


def check_open_transaction(db, pool, *ends):
    db.sql(triggers() + ORDERS.format(2))
    writer = db.connect(True)
    fetch(writer, "BEGIN; INSERT INTO orders VALUES (3)")
    session, call = start(pool, db)
    for end in ends:
        assert not concurrent.futures.wait([call], 0.3).done
        await_wait(db, session, "Timeout")
        fetch(writer, end)
    ((revision,),) = call.result(WAIT)
    assert copy_of(body for (body,) in db.sql(SENT) if body["revision"] >= revision).keys() == {1, 2, 3}


def test_a_row_of_an_open_transaction_gets_a_later_revision(shop, pool):
    check_open_transaction(shop, pool, "COMMIT")


@pytest.mark.long_only
@pytest.mark.both_installs
def test_also_if_that_transaction_is_prepared_meanwhile(two_phase, db, pool):
    db.configure(relay="off")
    db.sql(TABLES)
    check_open_transaction(db, pool, "PREPARE TRANSACTION 'open'", "COMMIT PREPARED 'open'")


# Stops the call at an id, until the test releases an advisory lock.
PAUSE = """
    CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        WHILE current_setting('application_name') = 'all' AND NOT pg_try_advisory_xact_lock_shared(1) LOOP
            PERFORM pg_sleep(0.01);
        END LOOP;
        RETURN NEW;
    END $$;
    CREATE TRIGGER pause BEFORE INSERT ON acemq.state FOR EACH ROW WHEN (NEW.id = '2') EXECUTE FUNCTION pause();
    SELECT pg_advisory_lock(1);
"""


@pytest.mark.long_only
@pytest.mark.parametrize("first, then", [
    ("UPDATE orders SET total = 1 WHERE id = 2", "UPDATE orders SET total = 1 WHERE id = 1"),
    ("LOCK lines", "UPDATE orders SET total = 1 WHERE id = 2"),
    ("UPDATE orders SET total = 1 WHERE id = 2", "LOCK orders"),
], ids=["ids in the other order", "a table and then the id", "the id and then a table"])
def test_no_writer_is_the_victim_of_a_deadlock(shop, pool, first, then):
    shop.sql(triggers() + ORDERS.format(3) + PAUSE + f"ALTER DATABASE {shop.name} SET deadlock_timeout = '200 ms'")
    session, call = start(pool, shop, application_name="all")
    await_wait(shop, session, "Timeout")
    writer = shop.connect()
    fetch(writer, first)
    shop.sql("SELECT pg_advisory_unlock(1)")
    await_wait(shop, session, "Lock")
    # A call that went on waiting would have looked for a deadlock by now, and left the next one to the writer.
    fetch(writer, f"SELECT pg_sleep(0.3); {then}")
    writer.commit()
    call.result(WAIT)
    assert_exact(writer)


def test_it_waits_for_a_table_that_is_locked_when_it_begins(shop, pool):
    shop.sql(ORDERS.format(3) + f"ALTER DATABASE {shop.name} SET deadlock_timeout = '200 ms'")
    writer = shop.connect()
    fetch(writer, "LOCK lines")
    session, call = start(pool, shop)
    await_wait(shop, session, "Lock")
    fetch(writer, "SELECT pg_sleep(0.3); LOCK orders")
    writer.commit()
    call.result(WAIT)
    assert_exact(writer)


def test_after_an_interruption_a_second_call_is_enough(shop, pool):
    shop.sql(ORDERS.format(3) + PAUSE)
    session, call = start(pool, shop, application_name="all")
    await_wait(shop, session, "Timeout")
    session.cancel()
    assert isinstance(call.exception(WAIT), psycopg2.errors.QueryCanceled)
    assert len(shop.sql(SENT)) == 1
    shop.sql(SEND_ALL)
    assert_exact(session)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_queue_that_takes_nothing_holds_up_no_other(db):
    db.vhost.declare("others", exchange="x")
    db.sql(TABLES + ORDERS.format(50) + trigger("orders", "x", "order", "order_state", "id"))
    db.sql("CALL acemq.state_send_all('x', 'order', 'order_state', queue => 'missing')")
    db.sql("UPDATE orders SET total = 1")
    assert {json.loads(message.body)["total"] for message in db.vhost.drain("others", 50, WAIT)} == {1}
    assert db.value("SELECT count(*) FROM acemq.outbox WHERE routing_key = 'missing' AND retired_at IS NULL") == 50


@pytest.mark.long_only
def test_ten_times_the_rows_take_no_more_memory(shop, pool):
    def peak(rows):
        shop.sql("TRUNCATE orders;" + ORDERS.format(rows))
        session = shop.connect(True, options="-c work_mem=64kB")
        call, most = pool.submit(fetch, session, SEND_ALL), 0
        while not concurrent.futures.wait([call], 0.05).done:
            with open(f"/proc/{session.info.backend_pid}/status", encoding="ascii") as status:
                most = max(most, int(re.search(r"RssAnon:\s*(\d+)", status.read())[1]))
        assert call.result() and f"sent {rows - 1000} of {rows} ids" in session.notices[-3]
        return most

    small, large = peak(2000), peak(20000)
    assert large < small + 500, "kB"
