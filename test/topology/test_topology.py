"""Declarations reach the broker after the commit, before the messages that need them, and after each connect."""

import pytest

from checks import await_until
from cluster import fetch
from copies import restored_copy
from declaring import ORDER, SHOP, exists, states
from either_relay import SWEEP, WAIT
from failures import error_of
from proxy import Proxy


def test_queues_have_the_arguments_of_the_libraries(db):
    db.sql("""SELECT acemq.declare_queue('work'), acemq.declare_stream('log', '48 hours', 1000000, 50000),
                     acemq.declare_queue('plain', 'classic', false, '{"x-max-length": 5}')""")
    db.sql(WAIT)
    assert all(exists(db.vhost, name) for name in ("work", "work.dlq", "log", "plain"))
    assert not exists(db.vhost, "plain.dlq")
    # The broker refuses each of these if an argument differs.
    db.vhost.declare("work", x_queue_type="quorum", x_dead_letter_exchange="acemq.dlx",
                     x_dead_letter_routing_key="work.dlq")
    db.vhost.declare("work.dlq")
    db.vhost.declare("plain", x_max_length=5)
    db.vhost.declare("log", x_queue_type="stream", x_max_age="2D", x_max_length_bytes=1000000,
                     x_stream_max_segment_size_bytes=50000)
    with db.vhost.channel() as channel:
        channel.basic_publish("", "work", b"rejected")
        channel.basic_reject(await_until(lambda: channel.basic_get("work")[0], 30).delivery_tag, requeue=False)
    assert db.vhost.get("work.dlq", 30).body == b"rejected"


def test_arguments_of_exchanges_and_bindings_and_unbind(db):
    db.vhost.declare("rest", "other", kind="fanout")
    db.sql("""SELECT acemq.declare_exchange('h', 'headers', '{"alternate-exchange": "other"}'),
                     acemq.declare_queue('größe "q"', 'classic'),
                     acemq.bind('größe "q"', 'h', arguments => '{"n": 1}'),
                     acemq.bind('größe "q"', 'h', arguments => '{"n": 2}')""")
    send = "SELECT acemq.outbox_add('h', '', n::text, NULL, jsonb_build_object('n', n)) FROM generate_series(1, 3) n"
    db.sql(send)
    db.sql(SWEEP)
    db.sql("""SELECT acemq.unbind('größe "q"', 'h', arguments => '{"n": 1}');""" + send)
    db.sql(SWEEP)
    assert [m.body for m in db.vhost.drain('größe "q"')] == [b"1", b"2", b"2"]
    assert [m.body for m in db.vhost.drain("rest")] == [b"3", b"1", b"3"]
    # An unbind stays in the view until a refresh that has read the old binding has ended.
    bindings = "SELECT definition -> 'arguments' FROM acemq.topology WHERE kind = 'binding'"
    await_until(lambda: db.sql(bindings) == [({"n": 2},)], 30, lambda: states(db))


def test_exchanges_are_bound_to_exchanges(db):
    """The queue has the name of its exchange, as in MassTransit."""
    db.sql("""SELECT acemq.bind_exchange('e', 'h', arguments => '{"n": 1}'), acemq.bind_exchange('h', 'in', 'a.*'),
                     acemq.declare_exchange('in', unroutable => 'drop'), acemq.declare_exchange('h', 'headers'),
                     acemq.declare_exchange('e', 'fanout'), acemq.declare_queue('e', 'classic'), acemq.bind('e', 'e'),
                     acemq.unbind('e', 'h', arguments => '{"n": 1}')""")
    send = """SELECT acemq.outbox_add('in', k, n::text, NULL, jsonb_build_object('n', n))
              FROM generate_series(1, 2) n, unnest('{a.x,b.x}'::text[]) k"""
    db.sql(send)
    db.sql(SWEEP)
    assert states(db)["in => h (a.*)"] == "applied"
    db.sql("SELECT acemq.unbind_exchange('h', 'in', 'a.*');" + send)
    db.sql(SWEEP)
    assert [(m.routing_key, m.body) for m in db.vhost.drain("e")] == [("a.x", b"1")]
    db.sql("SELECT acemq.undeclare('exchange', 'e')")
    await_until(lambda: set(states(db)) == {"in", "h", "e"}, 30, lambda: states(db))


@pytest.mark.quick
@pytest.mark.parametrize("commit", ["COMMIT", "PREPARE TRANSACTION 'topology'"])
@pytest.mark.usefixtures("two_phase")
def test_a_message_never_overtakes_its_binding(db, commit):
    db.sql(SHOP)
    for n in range(30):
        db.sql(f"BEGIN; SELECT acemq.outbox_add('orders', 'k{n}', '1'), acemq.bind('billing', 'orders', 'k{n}');"
               + commit)
        if commit != "COMMIT":
            db.sql("COMMIT PREPARED 'topology'")
        if n % 10 == 0:
            db.sql(SWEEP)
    db.sql(SWEEP)
    assert (db.vhost.count("billing"), db.status()["failed"]) == (30, 0)


def test_an_open_transaction_holds_nothing_up_and_its_rollback_declares_nothing(db):
    db.sql(SHOP)
    migration = db.connect()
    fetch(migration, "SELECT acemq.declare_queue('never'), acemq.declare_queue('billing', 'quorum')")
    fetch(migration, WAIT)
    assert "not applied until it commits" in migration.notices[-1]
    db.restart_worker(60)
    db.sql(SHOP + ";" + ORDER)
    db.sql(SWEEP)
    migration.rollback()
    db.sql(WAIT)
    assert db.vhost.count("billing") == 1 and not exists(db.vhost, "never")


def test_drop_applies_to_its_exchange_until_it_is_replaced(db):
    db.sql(SHOP + "; SELECT acemq.outbox_add('orders', 'unwanted', '0');" + ORDER)
    db.sql(SWEEP)
    assert (db.vhost.count("billing"), db.status()["failed"]) == (1, 0)
    db.sql("SELECT acemq.declare_exchange('orders'), acemq.outbox_add('orders', 'unwanted', '0')")
    await_until(lambda: db.sql("SELECT 1 FROM acemq.outbox WHERE last_error LIKE '%NO_ROUTE%'"), 30, db.status)


def test_a_refused_declaration_harms_nothing_else(db):
    """One closes the channel, another (before RabbitMQ 4) the connection."""
    db.vhost.declare("taken")
    db.await_state("idle", timeout=60)
    before = db.status()
    db.sql("SELECT acemq.declare_queue('taken'), acemq.declare_exchange('a', 'x-no-plugin');" + SHOP + ";" + ORDER)
    db.sql(SWEEP)
    assert states(db) == {"a": "refused", "taken": "refused", "orders": "applied", "billing": "applied",
                          "orders -> billing (order.*)": "applied"}
    error = error_of(db.sql, WAIT)
    assert error.pgcode == "AQ006" and 'exchange "a"' in str(error) and "x-no-plugin" in str(error)
    assert db.value("SELECT acemq.undeclare('exchange', 'a')")
    assert "PRECONDITION_FAILED" in str(error_of(db.sql, WAIT))
    db.sql("SELECT acemq.declare_queue('taken', 'classic', dead_letter => false)")
    db.sql(WAIT)
    assert db.vhost.count("billing") == 1 and db.status()["reconnects"] == before["reconnects"]


def test_a_binding_waits_for_the_exchange_of_another_service(db):
    db.sql("SELECT acemq.declare_queue('q', 'classic'), acemq.bind('q', 'theirs')")
    assert "NOT_FOUND" in str(error_of(db.sql, WAIT))
    db.vhost.declare_exchange("theirs")
    await_until(lambda: set(states(db).values()) == {"applied"}, 60)


def test_everything_is_declared_again_after_an_outage(db, broker):
    with Proxy(broker.port) as proxy:
        db.configure(url=db.vhost.url(port=proxy.port, password=broker.password if db.is_plain else None))
        db.sql(SHOP)
        db.sql(WAIT)
        # The applier's connection closes; the others stay.
        await_until(lambda: sorted(str(link.who) for link in proxy.links) == ["queue depths", "relay", "scheduler"], 30)
        proxy.shut()
        proxy.end_links()
        db.await_state("disconnected", timeout=60)
        db.vhost.delete("billing")
        db.sql("SELECT acemq.declare_queue('late', 'classic');" + ORDER)
        assert error_of(db.sql, "SELECT acemq.topology_wait('300 ms')").pgcode == "AQ004"
        proxy.open()
        db.sql(SWEEP)
        assert db.vhost.count("billing") == 1 and exists(db.vhost, "late")


def test_undeclare_forgets_bindings_and_deletes_nothing(db):
    db.sql(SHOP)
    db.sql(WAIT)
    assert db.sql("SELECT acemq.undeclare('queue', 'billing'), acemq.undeclare('queue', 'billing')") == [(True, False)]
    db.sql(ORDER)
    db.sql(SWEEP)
    assert states(db) == {"orders": "applied"} and db.vhost.count("billing") == 1


def test_a_paused_database_declares_nothing(db):
    db.sql("SELECT acemq.relay_pause();" + SHOP)
    assert error_of(db.sql, WAIT).pgcode == "AQ003"
    assert set(states(db).values()) == {"pending"} and not exists(db.vhost, "billing")
    db.sql("SELECT acemq.relay_resume()")
    db.sql(WAIT)
    assert exists(db.vhost, "billing")


@pytest.mark.long_only
def test_a_restored_copy_declares_once_it_is_resumed(db, broker, relay_settings):
    db.sql(SHOP)
    db.sql(WAIT)
    vhost = broker.vhost()
    with restored_copy(db, relay_settings(vhost)) as copy:
        if db.is_plain:  # its dump has the broker's answers too, so there is nothing to wait for
            copy.sql(WAIT)
        else:
            assert error_of(copy.sql, WAIT).pgcode == "AQ003"
        assert states(copy) == dict.fromkeys(states(db), "applied" if db.is_plain else "pending")
        assert not exists(vhost, "billing")
        copy.sql("SELECT acemq.relay_resume();" + ORDER)
        copy.sql(SWEEP)
        assert vhost.count("billing") == 1


def test_only_the_topology_set_may_declare(db):
    role = db.name + "_declarer"
    db.sql(f"CREATE ROLE {role}; SELECT acemq.grant_access('{role}', 'producer')")
    assert error_of(db.sql, f"SET LOCAL ROLE {role};" + SHOP).pgcode == "42501"
    db.sql(f"SELECT acemq.grant_access('{role}', 'topology'); SET ROLE {role};" + SHOP)
    db.sql(WAIT)
    assert states(db)["billing"] == "applied"
    assert error_of(db.sql, "DELETE FROM acemq.declaration").pgcode == "42501"


def test_bad_input_fails_at_the_call(db):
    for call, code, argument in [
        ("declare_exchange(NULL)", "22004", "name"),
        ("declare_exchange('')", "22023", "name"),
        ("declare_exchange(repeat('ä', 128))", "22001", "name"),
        ("declare_exchange('e', 'topik')", "22023", "type"),
        ("declare_exchange('e', unroutable => 'ignore')", "22023", "unroutable"),
        ("declare_exchange('e', arguments => '[]')", "22023", "arguments"),
        ("declare_queue('q', arguments => jsonb_build_object('a', repeat('x', 5000)))", "54000", "arguments"),
        ("declare_queue(repeat('q', 252))", "22001", "name"),
        ("declare_queue('q', 'lazy')", "22023", "type"),
        ("""declare_queue('q', arguments => '{"x-queue-type": "classic"}')""", "22023", "type"),
        ("""declare_queue('q', arguments => '{"x-dead-letter-exchange": "x"}')""", "22023", "dead_letter"),
        ("declare_stream('s', '0')", "22023", "max_age"),
        ("declare_stream('s', segment_bytes => -1)", "22023", "segment_bytes"),
        ("bind('q', '')", "22023", "exchange"),
        ("unbind(NULL, 'e')", "22004", "queue"),
        ("bind_exchange('e', '')", "22023", "source"),
        ("unbind_exchange(NULL, 'e')", "22004", "destination"),
        ("undeclare('table', 'q')", "22023", "kind"),
    ]:
        error = error_of(db.sql, "SELECT acemq." + call)
        assert error.pgcode == code and f'"{argument}"' in error.diag.message_primary and error.diag.message_hint, call
