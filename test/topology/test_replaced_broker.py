"""A broker that is replaced by an empty one is reported and gets no message too early, and the manual replaces it.

A virtual host that is deleted and made again stands for the new broker.
"""

import contextlib
import json
import os
import signal

import pytest

import processes
from checks import await_empty_outbox, await_until
from consuming import await_consumer, call
from doctor import await_clean_doctor, await_finding, findings, hint
from either_relay import SWEEP, WAIT
from managed import OPERATOR, Relay, plain_database, served_database
from manual import DOCS, code_block

PAGE = "operating/maintenance.md"
CHECK = "replaced broker"
LOGGED = "the broker has lost what was declared"
EVENTS = """SELECT acemq.outbox_add('events', 'placed', to_jsonb(n), headers => '{"x-tenant": 7}')
            FROM generate_series(1, 200) n"""


def service(queue):
    return (f"SELECT acemq.declare_exchange('events'), acemq.declare_queue('{queue}', 'classic'),"
            f" acemq.bind('{queue}', 'events', 'placed')")


def start(site, declarations=service("billing"), **settings):
    site.sql(declarations)
    site.start(**settings)
    site.sql(WAIT)


def witness(site):
    return site.value("""SELECT format('acemq.witness.%s-%s', system_identifier, oid)
                         FROM pg_control_system(), pg_database WHERE datname = current_database()""")


def forbid_witness(vhost):
    vhost.broker.eval(f'V = <<"{vhost.name}">>, U = <<"acemq">>, All = <<".*">>, '
                      'ok = rabbit_auth_backend_internal:set_permissions(U, V, <<"^(?!acemq.witness)">>, All, All, U)')


def subscribe(vhost, queue):
    """Another service connects."""
    with vhost.channel() as channel:
        channel.exchange_declare("events", "topic", durable=True)
        channel.queue_declare(queue, durable=True)
        channel.queue_bind(queue, "events", "placed")


def send_past(site):
    """A message for a queue overtakes the older ones only if those are held."""
    message = site.value("SELECT acemq.outbox_add('', 'billing', '0')")
    await_until(lambda: not site.sql("SELECT FROM acemq.outbox_pending WHERE message_id = %s", (message,)))
    return site.value("SELECT count(*) FROM acemq.outbox_pending WHERE attempts = 0")


def send_one(site):
    """It is sent after the pass of the last connect."""
    site.sql("SELECT acemq.outbox_add('', 'billing', '0')")
    site.sql(SWEEP)


def reconnect(site):
    link = site.proxy.link("relay")
    link.cut()
    await_until(lambda: any(other.who == "relay" and other is not link for other in site.proxy.links), 60)
    send_one(site)


@contextlib.contextmanager
def outage(site):
    site.proxy.shut()
    site.proxy.end_links()
    yield
    site.proxy.open()


@contextlib.contextmanager
def stopped(site):
    """The next relay is a new process."""
    if site.built_in:
        site.sql(f"ALTER DATABASE {site.name} SET acemq.url = ''")
        site.restart_worker(60)
    else:
        site.relay.stop(signal.SIGKILL)
    yield
    site.start()


@pytest.mark.long_only
@pytest.mark.parametrize("end", ["SELECT acemq.relay_resume()", pytest.param(
    "UPDATE acemq.broker_loss SET held_until = held_until - interval '5 min'", marks=pytest.mark.long_only)],
    ids=["resume", "time"])
def test_the_backlog_waits_for_the_second_subscriber(site, end):
    start(site)
    with outage(site):
        site.vhost.replace()
        site.sql(EVENTS)
        subscribe(site.vhost, "first")
    assert send_past(site) == 200 and site.vhost.count("first") == 0
    assert CHECK in findings(site)
    assert site.value("SELECT (held_until - found_at)::text FROM acemq.broker_loss") == "00:05:00"
    with stopped(site):
        pass
    assert send_past(site) == 200

    subscribe(site.vhost, "second")
    site.sql(end)
    await_empty_outbox(site)
    assert [site.vhost.count(queue) for queue in ("first", "second", "billing")] == [200, 200, 202]


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_sender_that_declares_nothing_waits_too(site):
    site.vhost.declare("billing")
    subscribe(site.vhost, "first")
    site.start()
    send_one(site)
    reconnect(site)
    assert CHECK not in findings(site)
    with outage(site):
        site.vhost.replace()
        site.sql(EVENTS)
        site.vhost.declare("billing")
        subscribe(site.vhost, "first")
    assert send_past(site) == 200 and site.vhost.count("first") == 0 and CHECK in findings(site)
    subscribe(site.vhost, "second")
    site.sql("SELECT acemq.relay_resume()")
    await_empty_outbox(site)
    assert [site.vhost.count(queue) for queue in ("first", "second")] == [200, 200]


@pytest.mark.long_only
def test_so_does_an_exchange_that_only_other_services_declare(site):
    start(site, "SELECT acemq.declare_exchange('other'), acemq.declare_queue('billing', 'classic')")
    with outage(site):
        site.vhost.replace()
        site.sql(EVENTS)
        subscribe(site.vhost, "first")
    assert send_past(site) == 200


@pytest.mark.long_only
@pytest.mark.parametrize("has_witness", [True, False])
def test_a_restart_holds_nothing_of_a_sender_that_declares_nothing(site, has_witness):
    if not has_witness:
        forbid_witness(site.vhost)
    site.vhost.declare("billing", exchange="events")
    site.start()
    send_one(site)
    with outage(site):
        site.vhost.broker.restart()
        site.sql(EVENTS)
    await_empty_outbox(site)
    with stopped(site):
        site.sql(EVENTS)
    await_empty_outbox(site)
    await_clean_doctor(site)


@pytest.mark.long_only
def test_each_loss_has_its_wait(site):
    start(site)
    for _ in range(2):
        with outage(site):
            site.vhost.replace()
            site.sql(EVENTS)
        assert send_past(site) == 200
        site.sql("UPDATE acemq.broker_loss SET held_until = now()")
        await_empty_outbox(site)


@pytest.mark.long_only
def test_a_user_that_may_not_declare_the_witness(site):
    """The first broker has had it."""
    start(site)
    for _ in range(2):
        with outage(site):
            site.vhost.replace()
            forbid_witness(site.vhost)
            site.sql(EVENTS)
        assert send_past(site) == 200
        site.sql("SELECT acemq.relay_resume()")
        await_empty_outbox(site)
        site.sql(WAIT)
        reconnect(site)
        await_clean_doctor(site)


@pytest.mark.long_only
@pytest.mark.parametrize("has_witness", [True, False])
def test_a_restart_of_the_broker_holds_nothing(site, has_witness):
    if not has_witness:
        forbid_witness(site.vhost)
    start(site)
    with outage(site):
        site.vhost.broker.restart()
        site.sql(EVENTS)
    await_empty_outbox(site)
    assert site.vhost.count("billing") == 200 and CHECK not in findings(site)


@pytest.mark.long_only
def test_the_doctor_fails_until_resume(site):
    start(site)
    assert CHECK not in findings(site)
    with outage(site):
        site.vhost.replace()
    send_one(site)
    detail = findings(site)[CHECK]
    assert site.logged().count(LOGGED) == 1
    assert "missing" in site.value('SELECT hint FROM acemq.doctor() WHERE "check" = %s', (CHECK,))

    reconnect(site)
    site.sql("BEGIN; SELECT acemq.relay_resume(); ROLLBACK; SELECT acemq.relay_pause()")
    assert findings(site)[CHECK] == detail
    site.sql("SELECT acemq.relay_resume()")
    reconnect(site)
    site.sql(EVENTS)
    await_empty_outbox(site)
    assert CHECK not in findings(site)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_the_report_leads_to_the_repair_of_copies(site):
    """The broker loses a change and a deletion that were sent, and the keys of two that were not."""
    consumer = "state:events:item:1"
    start(site, service("billing") + """, acemq.bind('billing', 'events', 'item.*');
        CREATE TABLE items AS SELECT id, 0 AS n FROM generate_series(1, 4) id;
        CREATE VIEW item_state AS TABLE items""")
    site.sql("GRANT SELECT ON items, item_state TO PUBLIC")
    role = site.value("SELECT current_user") if site.built_in else OPERATOR
    site.sql("SELECT acemq.grant_access(%s, 'producer'), acemq.grant_access(%s, 'consumer')", (role, role))
    call(site, "state_define", "events", "item", "item_state", '{"items": "SELECT changed.id"}', run_as=role)
    send_all = "CALL acemq.state_send_all('events', 'item', 'item_state')"
    site.sql(send_all)
    site.vhost.drain("billing", 4, 60)
    site.sql("UPDATE items SET n = 1 WHERE id = 1; DELETE FROM items WHERE id = 2")
    await_until(lambda: site.vhost.count("billing") == 2, 60)
    call(site, "consumer_pause", consumer)
    await_consumer(site, consumer, state="paused")
    site.sql("UPDATE items SET n = 1 WHERE id = 3; DELETE FROM items WHERE id = 4")
    site.sql(SWEEP)
    with outage(site):
        site.vhost.replace()
    await_finding(site, CHECK)

    steps = (DOCS / PAGE).read_text(encoding="utf-8").split("# If the doctor reports")[1].split("\n#")[0]
    for text in hint(site, CHECK), steps:
        assert "published view" in text and "state_send_all" in text
    site.sql("SELECT acemq.relay_resume()")
    site.sql(send_all)
    rows = [json.loads(message.body) for message in site.vhost.drain("billing", 4, 60)]
    assert {row["id"]: row.get("n") for row in rows} == {1: 1, 2: None, 3: 1, 4: None}


@pytest.mark.long_only
def test_a_relay_that_restarts_reports_it_and_keeps_the_report(site):
    start(site, "SELECT acemq.declare_queue(q, 'classic', false), acemq.declare_exchange(e)"
                " FROM (VALUES ('billing', 'amq.topic'), ('other', 'amq.topic')) v (q, e)")
    with stopped(site):
        site.vhost.replace()
    send_one(site)
    detail = findings(site)[CHECK]
    with stopped(site):
        pass
    send_one(site)
    assert findings(site)[CHECK] == detail


@pytest.mark.long_only
@pytest.mark.parametrize("left", ["last", "events", "billing"])
def test_without_a_witness_one_object_that_is_left_is_no_loss(site, left):
    forbid_witness(site.vhost)
    start(site, service("billing") + ", acemq.declare_queue('last', 'classic', false)")
    with outage(site), site.vhost.channel() as channel:
        for name in {"events", "billing", "last"} - {left}:
            (channel.exchange_delete if name == "events" else channel.queue_delete)(name)
    send_one(site)
    assert CHECK not in findings(site)


def test_deleting_the_only_queue_is_no_loss(site):
    start(site, "SELECT acemq.declare_queue('billing', 'classic', false)")
    link = site.proxy.link("relay")
    site.vhost.delete("billing")
    site.sql("SELECT acemq.outbox_add('', 'billing', '0')")
    await_empty_outbox(site)
    assert CHECK not in findings(site) and site.proxy.link("relay") is link


@pytest.mark.long_only
def test_a_refresh_does_not_hide_the_loss_while_the_old_connection_looks_open(site):
    start(site, heartbeat="60s", io_timeout="1s")
    site.proxy.link("relay").to_worker.swallow()
    site.proxy.link("relay").to_broker.swallow()
    with site.vhost.channel() as channel:
        channel.exchange_delete("events")
        channel.exchange_delete(witness(site))
        channel.queue_delete("billing")
    # A repeat causes a refresh.  acemq-relay learns of it when it has something to send.
    site.sql(service("billing") + ", acemq.outbox_add('', 'elsewhere', '0')")
    await_finding(site, CHECK, wait=20)


@pytest.mark.long_only
@pytest.mark.plain_only("it runs two instances of acemq-relay")
def test_two_relays_report_it_once(bare_cluster, broker):
    vhost = broker.vhost()
    with plain_database(bare_cluster, "two_relays_one_loss") as db, contextlib.ExitStack() as stack:
        stack.callback(broker.delete_vhost, vhost)
        relays = [stack.enter_context(Relay(db, vhost, "--poll-interval=20ms")) for _ in range(2)]
        db.sql(service("billing"))
        db.sql(WAIT)
        for first, second in relays, relays[::-1]:
            await_until(lambda: len(db.sql("SELECT FROM acemq.relays WHERE status ->> 'state' = 'idle'")) == 2, 60)
            with second.frozen():
                with first.frozen():
                    vhost.replace()
                first.await_log(LOGGED)
                detail = await_finding(db, CHECK)
            send_one(db)
            assert findings(db)[CHECK] == detail
            db.sql("SELECT acemq.relay_resume()")
            await_clean_doctor(db)


@pytest.mark.long_only
def test_a_copy_of_the_database_may_use_an_empty_broker(site):
    start(site)
    with stopped(site):
        site.sql("UPDATE acemq.identity SET database = 1")
        site.vhost.replace()
        site.sql("SELECT acemq.relay_resume()")
    send_one(site)
    assert CHECK not in findings(site)


@pytest.mark.long_only
def test_the_runbook_loses_nothing(db, relay_settings):
    """Both services send, and the second is resumed only when the first has sent everything."""
    vhost, name = db.vhost, db.name + "_shipping"
    query = code_block(PAGE, "sql", containing="SELECT jsonb_build_object")
    with (served_database(db.cluster, name, vhost) if db.is_plain
          else db.cluster.database(name, relay_settings(vhost))) as shipping:
        db.sql(service("billing"))
        db.sql(WAIT)
        shipping.sql("""
            SELECT acemq.declare_queue('shipping', arguments => '{"x-max-length": 1000, "x-none": null}'),
                   acemq.declare_stream('log', '1 day'), acemq.declare_exchange('amq.topic'),
                   acemq.declare_exchange('inner', 'headers'), acemq.bind_exchange('inner', 'events', '#'),
                   acemq.bind('shipping', 'inner', '', '{"x-match": "all-with-x", "x-tenant": 7}'),
                   acemq.bind('log', 'amq.topic', '#')""")
        shipping.sql(WAIT)
        files = []
        for database in shipping, db:
            database.sql("SELECT acemq.relay_pause()")
            database.await_state("paused")
            database.sql(EVENTS)
            files.append(os.path.join(vhost.broker.directory, database.name + ".json"))
            text = database.value(f"SELECT ({query.replace('shop', vhost.name).rstrip().rstrip(';')})::text")
            processes.write_file(files[-1], text, vhost.broker.user)
        vhost.replace()
        for file in files:
            try:
                vhost.broker.ctl("import_definitions", file)
            except RuntimeError as error:
                assert "resources_missing" in str(error)
        for file in files:
            vhost.broker.ctl("import_definitions", file)
        for sent, database in (200, db), (400, shipping):
            database.sql("SELECT acemq.relay_resume()")
            await_empty_outbox(database)
            await_until(lambda: [vhost.count("billing"), vhost.count("shipping")] == [sent, sent], 30)
            database.sql(WAIT)
            await_clean_doctor(database)
