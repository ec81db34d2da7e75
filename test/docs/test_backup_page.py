"""The runbooks of backups.md, run as printed on a dump that is some hours old."""

import contextlib
import json
import os
import random
import re
import subprocess

import psycopg2
import pytest

import managed
import processes
from checks import await_empty_outbox, await_until
from cluster import Cluster
from consuming import WAIT, await_consumer, await_effects, call, consumer, handler, publish_all, role
from pages import SHOP, TOP, program, text_of
from psql import Psql

PAGE = TOP / "docs/operating/backups.md"
SET_URL, SKIP_IDS, LIST_RUNS, CLOSE, SIGNAL, LIST_MESSAGES, DELETE, RESUME = [
    program(PAGE.name, "sql extension" if word == "acemq.url" else "sql", word) for word in (
        "acemq.url", "last_id", "started_at", "closed", "saga_signal", "outbox_pending", "reminder-1", "relay_resume")]
COPY_STORES = program(PAGE.name, "sh", "acemq.schema_registry")
BIND, RESEND = [program("resending.md", "sql", word) for word in ("acemq.bind", "outbox_resend")]

ORDER = [{"name": "charge", "action": "charge", "compensation": "refund"},
         {"name": "ship", "wait": "shipped", "timeout": "2 h"}]
INVOICE = [ORDER[0], {"name": "invoice", "action": {"routing_key": "invoices"}, "timeout": "1 h"}]
STEPS = """
    CREATE FUNCTION charge(jsonb) RETURNS void LANGUAGE sql AS '';
    CREATE FUNCTION refund(o jsonb) RETURNS void LANGUAGE sql AS $$ SELECT acemq.outbox_add('', 'refunds', o) $$"""
HOURS_PASS = """
    UPDATE acemq.outbox SET created_at = created_at - interval '3 h', not_before = not_before - interval '3 h';
    UPDATE acemq.saga_run SET waits_until = waits_until - interval '3 h', sent_at = sent_at - interval '3 h'"""


def login(cluster):
    return ["-h", cluster.sockets, "-p", str(cluster.port), "-U", "postgres"]


def dump_of(db):
    dump = os.path.join(processes.new_dir("dump", db.cluster.user), "dump")
    db.cluster.run("pg_dump", *login(db.cluster), "-Fc", "-d", db.name, "-f", dump)
    return dump


def follow(copy, *texts):
    """What psql prints."""
    with contextlib.closing(Psql(copy)) as session:
        printed = "\n".join(line for text in texts for line in session.run(text))
    assert "ERROR" not in printed, printed
    return printed


def copy_stores(db, copy):
    server = f"host={db.cluster.sockets} port={db.cluster.port} user=postgres"
    subprocess.run(["bash", "-o", "pipefail", "-c", COPY_STORES], check=True, env={
        "PATH": db.cluster.bin + ":/bin", "DIRECT_DATABASE_URL": f"{server} dbname={db.name}",
        "NEW_DIRECT_DATABASE_URL": f"{server} dbname={copy.name}"})


def set_url(settings):
    return (SET_URL.replace("amqp://shop@broker.example/shop", settings["acemq.url"])
            .replace("/etc/postgresql/acemq.password", settings["acemq.password_file"]))


@contextlib.contextmanager
def old_backup(db):
    """The original is paused for good.  The copy has no URL."""
    dump = dump_of(db)
    with db.cluster.database(db.name + "_copy", extensions=()) as copy:
        db.cluster.run("pg_restore", *login(db.cluster), "--exit-on-error", "-d", copy.name, dump)
        copy.sql(HOURS_PASS)
        yield copy


def pause(db, queues=()):
    call(db, "relay_pause")
    db.await_state("paused", timeout=WAIT)
    if db.is_plain:
        db.configure(relay="off")
    await_no_consumers(db, queues)


def await_no_consumers(db, queues):
    with db.vhost.channel() as channel:
        await_until(lambda: not any(channel.queue_declare(q, passive=True).method.consumer_count for q in queues), WAIT)


@contextlib.contextmanager
def resumed(copy, db, relay_settings):
    """The copy takes the place of the original."""
    follow(copy, "" if db.is_plain else set_url(relay_settings(db.vhost)), RESUME)
    with managed.Relay(copy, db.vhost, PGUSER="postgres") if db.is_plain else contextlib.nullcontext():
        yield


def deploy(db, queue):
    db.sql("""SELECT acemq.deploy_begin('ledger'); SELECT acemq.declare_exchange('entries');
              SELECT acemq.declare_queue(%(queue)s); SELECT acemq.bind(%(queue)s, 'entries', 'entry');
              SELECT acemq.consumer_define('ledger', %(queue)s, 'handle', '{"ordered_by": "routing_key"}');
              SELECT acemq.deploy_end()""", {"queue": queue})


@pytest.mark.long_only
@pytest.mark.parametrize("releases, has_moved", [("ab", True), ("abc", True), ("aba", True), ("abc", False),
                                                 ("aba", False)])
def test_messages_keep_their_order_after_a_renamed_queue(db, relay_settings, releases, has_moved):
    """Each letter is a release's queue.  The backup has the first, and another service goes on sending."""
    sent = []

    def send():
        ids = [str(len(sent) + n) for n in range(20)]
        publish_all(db, [({}, {"message_id": id}) for id in ids], "entry", "entries")
        sent.extend(ids)

    handler(db)
    deploy(db, releases[0])
    call(db, "topology_wait", "1 min")
    with old_backup(db) as copy:
        if not has_moved:
            call(db, "consumer_pause", "ledger")
            await_consumer(db, "ledger", state="paused")
        for queue in releases[1:]:
            if not has_moved:
                send()
            deploy(db, queue)
            call(db, "topology_wait", "1 min")
            if has_moved:
                await_consumer(db, "ledger", moving_from=None)
        pause(db, releases)
        send()

        for queue in releases[1:]:
            deploy(copy, queue)
        with resumed(copy, db, relay_settings):
            send()
            call(copy, "topology_wait", "1 min")
            send()
            assert [effect["id"] for effect in await_effects(copy, len(sent))] == sent


def runbook():
    """The numbered steps, each as its bold words and its SQL."""
    section = text_of(PAGE).split("# Resume an old backup\n")[1].split("\n#")[0]
    return [(step.split("**")[1], "".join(re.findall(r"```sql\n(.*?)```", step, re.S)))
            for step in re.split(r"^\d+\. ", section, flags=re.M)[1:]]


def release(db, orders, payment_keys, deferred=()):
    db.sql("""SELECT acemq.deploy_begin('shop'); SELECT acemq.declare_exchange('shop');
              SELECT acemq.declare_queue(%(orders)s), acemq.bind(%(orders)s, 'shop', 'order');
              SELECT acemq.declare_queue('payments');
              SELECT acemq.bind('payments', 'shop', key) FROM unnest(%(keys)s) key;
              SELECT acemq.declare_queue('audit'), acemq.bind('audit', 'shop', '#');
              SELECT acemq.consumer_define('orders', %(orders)s, 'handle');
              SELECT acemq.consumer_define('payments', 'payments', 'pay', '{"dead_letters": "table"}');
              SELECT acemq.bind('payments', 'shop', key), acemq.consumer_defer('payments', key)
              FROM unnest(%(deferred)s::text[]) key;
              SELECT acemq.deploy_end()""", {"orders": orders, "keys": payment_keys, "deferred": list(deferred)})


@pytest.mark.long_only
@pytest.mark.parametrize("undone", [1, 10])
def test_the_steps_undo_releases_while_the_original_still_runs(db, relay_settings, undone):
    """Each bad release renames the queue of orders, and binds refunds to that of payments.

    The page decides which steps are taken, and in which order.  Another service sends after each but the first.
    """
    good = ("orders", ["payment"])
    bad = [(f"orders-{n}", ["payment", "refund"]) for n in range(undone)]
    sent = {"order": [], "payment": [], "refund": []}

    def send():
        for key in "refund", "payment", "order":
            sent[key].append(f"{key}-{len(sent[key])}")
            publish_all(db, [({}, {"message_id": sent[key][-1]})], key, "shop")

    handler(db)
    handler(db, name="pay")
    release(db, *good)
    call(db, "topology_wait", "1 min")
    dump = dump_of(db)
    for definitions in bad:
        release(db, *definitions)
        call(db, "topology_wait", "1 min")
    await_consumer(db, "orders", moving_from=None, state="consuming")

    with db.cluster.database(db.name + "_copy", extensions=()) as copy, contextlib.ExitStack() as running:
        for title, sql in runbook():
            if "Stop your applications" in title:
                continue  # The original would still handle what is sent now.
            if "Pause the original" in title:
                follow(db, sql)
                await_no_consumers(db, [bad[-1][0], "payments"])
            elif "from starting" in title and db.is_plain:
                db.configure(relay="off")
            elif "Restore the backup" in title:
                db.cluster.run("pg_restore", *login(db.cluster), "--exit-on-error", "-d", copy.name, dump)
            elif "the newer schemas" in title:
                copy_stores(db, copy)
            elif "even a bad one" in title:
                for definitions in bad:
                    release(copy, *definitions)
            elif "rollback" in title:
                release(copy, *good, deferred=["refund"])
            elif "Resume the" in title:
                running.enter_context(resumed(copy, db, relay_settings))
                call(copy, "topology_wait", "1 min")
            elif sql:
                follow(copy, sql)
            send()

        handled = await_effects(copy, len(sent["order"] + sent["payment"]))
        for key, expected in {**sent, "refund": []}.items():
            assert sorted(effect["id"] for effect in handled if effect["routing_key"] == key) == sorted(expected)
        waiting = "SELECT message_id FROM acemq.dead_letters WHERE awaits_release ORDER BY id"
        await_until(lambda: [name for (name,) in copy.sql(waiting)] == sent["refund"], 60)
        await_consumer(copy, "orders", moving_from=None)
        send()
        await_effects(copy, len(handled) + 2)
        assert [db.vhost.count(queue) for queue, _ in bad] == [0] * undone
        assert db.sql("TABLE effects") == []


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("is_readable", [pytest.param(True, marks=pytest.mark.long_only), False])
def test_a_schema_id_or_claim_check_never_means_something_else(db, relay_settings, is_readable):
    def register(database, name):
        schema = json.dumps({"type": "record", "name": name, "fields": [{"name": name, "type": "int"}]})
        return database.value("SELECT id FROM acemq.schema_register(%s, 'avro', %s)", (name, schema))

    register(db, "old")
    call(db, "claim_check_put", b"old")
    call(db, "declare_queue", "q")
    call(db, "consumer_define", "q", "q", handler(db), '{"dead_letters": "table"}')
    call(db, "topology_wait", "1 min")
    pause(db, ["q"])
    with old_backup(db) as copy:
        ids = {name: register(db, name) for name in [f"s{n}" for n in range(20)]}
        publish_all(db, [(bytes(call(db, "claim_check_encode", b"7", 0)), {"content_type": "application/json"})])
        if is_readable:
            copy_stores(db, copy)
        follow(copy, SKIP_IDS)
        for name in ["newer", *random.Random(1).sample(list(ids), len(ids))]:
            register(copy, name)

        for name, id in ids.items():
            if not is_readable:
                with pytest.raises(psycopg2.Error, match=f"no schema has the id {id}"):
                    call(copy, "schema_by_id", id)
                copy.sql("SELECT acemq.schema_import(%s, 'lost', format, definition) FROM acemq.schema_latest(%s)",
                         (id, name))
            assert copy.value("SELECT definition::json ->> 'name' FROM acemq.schema_by_id(%s)", (id,)) == name
        with resumed(copy, db, relay_settings):
            if is_readable:
                assert await_effects(copy, 1)[0]["payload"] == 7
            else:
                await_consumer(copy, parked=1)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_restored_receiver_gets_every_entry_once_and_no_other_service_any_twice(db, relay_settings):
    """The receiver has the guide's handler, whose announcements a third service rewards.

    The call is made twice, and its period begins before the backup.
    """
    sent = []

    def send(count):
        for key in ["entry.booked", "note", "fee.card.due"] * count:
            order = {"id": len(sent), "total": 1, "currency": "EUR"}
            sent.append((call(sender, "outbox_add", "entries", key, json.dumps(order)), key))
        call(sender, "outbox_sweep", "1 min")
        return [n for n, (_, key) in enumerate(sent) if key != "note"]

    def rewards_are_done(deliveries):
        counts = consumer(rewards, "rewards")
        return (counts["acked"] or 0) + (counts["duplicates"] or 0) == deliveries

    for queue, exchange, key in [("ledger", "entries", "entry.*"), ("ledger", "entries", "fee.#"),
                                 ("audit", "entries", "#"), ("rewards", "shop", "invoice.written")]:
        db.vhost.declare(queue, exchange, key)
    db.sql(text_of(SHOP / "db/2_billing.sql"))
    call(db, "consumer_define", "ledger", "ledger", "bill")
    with (managed.relaying_database(db.cluster, db.name + "_sender", db.vhost, outbox_retention="1d") as sender,
          managed.relaying_database(db.cluster, db.name + "_rewards", db.vhost) as rewards):
        call(rewards, "consumer_define", "rewards", "rewards", handler(rewards))
        await_effects(rewards, len(send(10)))
        call(db, "outbox_sweep", "1 min")
        with old_backup(db) as copy, role(sender, "topology", "operator") as on_call:
            await_effects(rewards, len(send(50)))
            pause(db, ["ledger"])
            entries = send(10)
            titles = " ".join(title for title, _ in runbook())
            assert re.search("Extend the idempotency keys.*Check the ids.*Get the lost messages.*Resume", titles)
            follow(sender, f"SET ROLE {on_call}", BIND, RESEND, RESEND)
            with resumed(copy, db, relay_settings):
                await_until(lambda: (consumer(copy, "ledger")["duplicates"] or 0) >= len(entries) + 40, WAIT)
                assert copy.value("SELECT array_agg(order_id ORDER BY order_id) FROM invoices") == entries
                await_until(lambda: rewards_are_done(len(entries) + 100), WAIT)
        assert sorted(effect["payload"]["id"] for effect in await_effects(rewards, len(entries))) == entries
    assert [(m.properties.message_id, m.routing_key) for m in db.vhost.drain("audit")] == sent


@pytest.mark.long_only
def test_an_ordered_receiver_gets_the_lost_messages_before_the_queued_ones(db, relay_settings):
    sent = []

    def send():
        sent.extend(call(sender, "outbox_add", "entries", "entry.booked", "{}", ordering_key="a") for _ in range(20))
        call(sender, "outbox_sweep", "1 min")
        return len(sent)

    db.vhost.declare("ledger", "entries", "entry.*")
    call(db, "consumer_define", "ledger", "ledger", handler(db), '{"ordered_by": "routing_key"}')
    with managed.relaying_database(db.cluster, db.name + "_sender", db.vhost, outbox_retention="1d") as sender:
        await_effects(db, send())
        with old_backup(db) as copy:
            await_effects(db, send())
            pause(db, ["ledger"])
            send()
            call(sender, "relay_pause")
            follow(sender, BIND, RESEND)
            db.vhost.broker.ctl("purge_queue", "-p", db.vhost.name, "ledger")
            call(sender, "relay_resume")
            await_empty_outbox(sender, rows="acemq.outbox_pending")
            with resumed(copy, db, relay_settings):
                assert [effect["id"] for effect in await_effects(copy, send())] == sent


@pytest.mark.long_only
@pytest.mark.both_installs
def test_cancelled_reminders_are_not_sent(db, relay_settings):
    db.vhost.declare("reminders")
    for n in 1, 2, 3:
        call(db, "schedule_in", f"{n} min", "", "reminders", "{}", message_id=f"reminder-{n}")
    pause(db)
    with old_backup(db) as copy, contextlib.ExitStack() as stack:
        if db.is_plain:
            stack.enter_context(managed.Relay(copy, db.vhost))
        listed = follow(copy, LIST_MESSAGES)
        assert all(f"reminder-{n}" in listed for n in (1, 2, 3))
        follow(copy, DELETE, "" if db.is_plain else set_url(relay_settings(db.vhost)), RESUME)
        await_empty_outbox(copy, rows="acemq.outbox_pending")
        assert [m.properties.message_id for m in db.vhost.drain("reminders")] == ["reminder-3"]


@pytest.mark.long_only
@pytest.mark.extension_only("sagas")
@pytest.mark.parametrize("is_settled", [True, False])
def test_shipped_orders_are_not_refunded(db, relay_settings, is_settled):
    """Orders 1 and 2 have finished since the backup, 3 has been shipped, and 4 still waits."""
    def states():
        return [state for (state,) in copy.sql("SELECT state FROM acemq.sagas ORDER BY key")]

    db.sql(STEPS)
    for queue in "refunds", "invoices":
        db.vhost.declare(queue)
    for steps, numbers in (INVOICE, [2]), (ORDER, [1, 3, 4]):
        call(db, "saga_define", "order", json.dumps(steps))
        for n in numbers:
            call(db, "saga_start", "order", json.dumps({"id": n}), key=f"order-{n}")
    await_until(lambda: db.value("SELECT count(*) FROM acemq.sagas WHERE step <> 'charge'") == 4, WAIT)
    db.vhost.get("invoices", WAIT)
    pause(db)
    db.sql("SELECT acemq.saga_retry(acemq.saga_id('order', 'order-2'))")  # so the backup has an unsent request

    with old_backup(db) as copy:
        if not is_settled:
            follow(copy, set_url(relay_settings(db.vhost)), RESUME)
            assert sorted(json.loads(m.body)["id"] for m in db.vhost.drain("refunds", 3, WAIT)) == [1, 3, 4]
            return
        assert follow(copy, LIST_RUNS).count("running") == 4
        assert "order-3 | t" in follow(copy, CLOSE, SIGNAL)
        follow(copy, CLOSE.replace("state = 'complete'", "state = 'compensated'"))  # leaves finished runs alone
        assert "(0 rows)" in follow(copy, LIST_MESSAGES)
        follow(copy, set_url(relay_settings(db.vhost)), RESUME)

        # A later run has passed through the saga's queue, so whatever was due has too.
        call(copy, "saga_start", "order", "{}", key="order-5")
        await_until(lambda: copy.value("SELECT step FROM acemq.sagas WHERE key = 'order-5'") == "ship", WAIT)
        assert states() == ["complete"] * 3 + ["running"] * 2
        assert copy.value("SELECT acemq.saga_signal(acemq.saga_id('order', 'order-4'), 'shipped')")
        call(copy, "outbox_sweep", "1 min")
        assert (db.vhost.count("refunds"), db.vhost.count("invoices")) == (0, 0)
        assert copy.sql("""SELECT * FROM acemq.doctor() WHERE "check" LIKE '%%saga%%' AND ok IS FALSE""") == []


@pytest.mark.long_only
@pytest.mark.extension_only("the URL belongs to acemq-relay, and is in no dump")
def test_a_staging_copy_gets_its_own_broker(db, broker, relay_settings):
    staging = broker.vhost()
    for vhost in db.vhost, staging:
        vhost.declare("q")
    dump = dump_of(db)
    with Cluster() as server:
        server.run("pg_restore", *login(server), "--create", "--exit-on-error", "-d", "postgres", dump)
        with contextlib.closing(type(db)(server, db.name)) as copy:
            stored = copy.value("SELECT setconfig FROM pg_db_role_setting")
            assert f"acemq.url={db.vhost.url()}" in stored
            follow(copy, set_url(relay_settings(staging)), RESUME)
            call(copy, "outbox_add", "", "q", "1")
            assert staging.get("q", WAIT).body == b"1" and db.vhost.count("q") == 0
    broker.delete_vhost(staging)
