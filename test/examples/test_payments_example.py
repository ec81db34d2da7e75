"""examples/payments charges each customer exactly once, whatever fails and however a message is repeated."""

import concurrent.futures
import contextlib
import email.utils
import itertools
import json
import re
import shutil
import socket
import threading
import time

import pytest

import processes
from checks import await_until
from consuming import await_consumer, consumer, publish
from managed import plain_database
from manual import edited
from payments_example import CREDIT_LIMIT, EXAMPLES, ROLE_LIMITS, Payments, kill, npm, path_with_node
from proxy import Tunnel
from tripwire import Tripwire

pytestmark = pytest.mark.timeout(900)


@pytest.fixture
def service(built_example, db):
    with Payments(built_example, db, db.vhost) as payments:
        payments.install()
        payments.start_api()
        yield payments


@contextlib.contextmanager
def watched_worker(service, **settings):
    """Yields the worker's tripwire, and then kills the worker."""
    with Tripwire() as wire:
        wire.callback(kill, service.start(
            "worker", PGPORT=str(wire.port_for(service.db.cluster.port)),
            PROVIDER_URL=f"http://127.0.0.1:{wire.port_for(service.provider.server_port)}/charges", **settings))
        yield wire


def assert_each_was_charged_once(service):
    # A worker that misses the answer to its commit has paid the order, but gets the message again.
    await_until(lambda: not service.db.sql("SELECT FROM acemq.outbox_pending WHERE message_id LIKE 'placed-%'"), 60)
    orders = service.db.sql("SELECT customer, cents, status FROM orders")
    assert orders and sorted(orders) == sorted((*charge, "paid") for charge in service.provider.charges)
    assert service.db.sql("SELECT message_id FROM acemq.outbox_pending WHERE not_before IS NOT NULL") == []


def retry_dead_letters(db):
    db.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters")


def await_end(service, order):
    await_until(lambda: service.status(order) == "paid" or service.dead_letters(), 120, interval=0.1)


def test_it_passes_tsc_and_eslint(built_example):
    npm(built_example, "run", "lint")


def test_the_lock_file_has_checksums_and_no_download_address():
    packages = json.loads((EXAMPLES / "payments/package-lock.json").read_text())["packages"]
    del packages[""]
    assert packages and all("integrity" in package and "resolved" not in package for package in packages.values())


# ---- kills ----


def kill_at_each_step(service, is_last):
    """Each worker finishes the order of the last one, and gets one step further with its own.  Returns the steps."""
    def unfinished():
        return service.db.value("SELECT count(*) FROM orders WHERE status <> 'paid'") - len(service.dead_letters())

    steps = b""
    for count in itertools.count():
        with watched_worker(service) as wire:
            await_until(lambda: not unfinished(), 60, f"the order is finished after {steps[-300:]}")
            if is_last(steps):
                return steps
            await_consumer(service.db, "charges", state="consuming", in_flight=0)
            wire.arm(b"idempotency_claim", count)
            service.order(f"customer-{count}", 100 + count)
            steps += await_until(lambda: wire.stopped_at, 60, f"step {count}")
        # This saves the wait for the dead worker's lease.
        service.db.sql("UPDATE acemq.idempotency SET expires_at = now() WHERE state = 'CLAIMED'")


@pytest.mark.long_only
def test_a_kill_at_each_step_of_a_charge(service):
    steps = kill_at_each_step(service, lambda steps: b"commit" in steps)
    for step in (b"idempotency_claim", b"POST /charges", b"outbox_cancel", b"idempotency_confirm", b"commit"):
        assert step in steps
    assert len(service.provider.calls) > len(service.provider.charges)
    assert service.dead_letters() == []
    assert_each_was_charged_once(service)


@pytest.mark.long_only
def test_a_kill_at_each_step_of_a_failure(service):
    service.retry(max_attempts=1)
    with service.recording_fails():
        assert b"idempotency_forget" in kill_at_each_step(service, lambda steps: b"commit" in steps)
    service.start("worker")
    retry_dead_letters(service.db)
    await_until(lambda: service.db.value("SELECT bool_and(status = 'paid') FROM orders"), 60, interval=0.2)
    assert_each_was_charged_once(service)


@pytest.mark.long_only
def test_waiting_for_a_dead_workers_lease_costs_no_attempt(service):
    service.retry(max_attempts=2)  # The kill can cost one.
    with watched_worker(service, PROVIDER_TIMEOUT_MS="3000") as wire:
        wire.arm(b"idempotency_claim")
        order = service.order("acme")
        await_until(lambda: wire.stopped_at, 60)
    lease_ends = service.db.value("SELECT expires_at FROM acemq.idempotency")
    service.start("worker")
    service.await_status(order, "paid")
    assert service.db.value("SELECT now()") > lease_ends
    assert_each_was_charged_once(service)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_worker_that_has_lost_its_claim_records_nothing(service):
    """Another worker takes the key over during the call, and dies."""
    db = service.db

    def take_over():
        service.provider.is_available = lambda: True
        db.sql("UPDATE acemq.idempotency SET expires_at = now() WHERE state = 'CLAIMED'")
        return db.value("SELECT acemq.idempotency_first_time('charge:' || id, '1 h', 'other') FROM orders")

    service.provider.is_available = take_over
    service.start("worker")
    order = service.order("acme")
    await_until(lambda: "was lost" in service.log("worker") or service.status(order) == "paid", 60)
    assert service.status(order) == "charging"
    assert db.value("SELECT acemq.idempotency_forget('charge:' || %(id)s, 'other')", order)
    service.await_status(order, "paid")
    assert_each_was_charged_once(service)


# ---- the manual's ways to repeat a message ----


def by_a_retry(db, _order):
    retry_dead_letters(db)


def by_a_retry_with_a_new_payload(db, order):
    corrected = json.dumps({**order, "note": "corrected"})
    db.sql("SELECT acemq.dead_letter_retry(id, %s) FROM acemq.dead_letters", (corrected,))


def by_scheduling_with_a_new_id(db, order):
    """The dead letter has the same key, so its row goes when this message succeeds."""
    db.sql("SELECT acemq.schedule_in('10 ms', '', 'charges', %s::jsonb)", (json.dumps(order),))
    await_until(lambda: not db.sql("SELECT FROM acemq.dead_letters"), 60, "the dead letter is gone")


@pytest.mark.long_only
@pytest.mark.both_installs
def test_recording_fails_after_the_charge_and_the_message_is_repeated(service):
    db = service.db
    service.start("worker")
    for repeat in by_a_retry, by_a_retry_with_a_new_payload, by_scheduling_with_a_new_id:
        with service.recording_fails():
            order = service.order(repeat.__name__)
            assert 'violates check constraint "mistake"' in service.await_dead_letters(1)[0]
        assert service.provider.calls.count(order["customer"]) == 3
        repeat(db, order)
        service.await_status(order, "paid")
        assert_each_was_charged_once(service)

    # As in idempotency.md: undo the work, delete the key, and send the message with a new id or the same one.
    for message_id in ("again", "again"):
        await_consumer(db, "charges", in_flight=0)
        db.sql("UPDATE orders SET status = 'placed' WHERE id = %(id)s;"
               "DELETE FROM acemq.idempotency WHERE message_id = 'charge:' || %(id)s", order)
        db.sql("SELECT acemq.outbox_sweep('1 min')")
        db.sql("SELECT acemq.outbox_add('', 'charges', %s::jsonb, message_id => %s)", (json.dumps(order), message_id))
        service.await_status(order, "paid")
        assert_each_was_charged_once(service)


# ---- ordinary days in production ----


@pytest.mark.long_only
@pytest.mark.parametrize("speed, outage_seconds", [
    pytest.param(250, 1.2, id="five minutes, 250 times as fast"),
    pytest.param(1, 45, id="45 seconds", marks=pytest.mark.long_only)])
def test_an_outage_of_the_provider_strands_no_order(service, speed, outage_seconds):
    times = []

    def is_available():
        times.append(time.monotonic())
        return times[-1] - times[0] > outage_seconds

    service.provider.is_available = is_available
    service.deploy()  # restores the example's own options
    service.db.sql("""SELECT acemq.consumer_alter(name, retry_delay => retry_delay / %(speed)s,
                                                  retry_delay_max => retry_delay_max / %(speed)s)
                      FROM acemq.consumers""", {"speed": speed})
    service.start("worker")
    order = service.order("acme")
    await_end(service, order)
    assert_each_was_charged_once(service)


@pytest.mark.long_only
def test_a_providers_429_or_503_costs_no_attempt_and_its_delay_is_kept(service):
    provider, times = service.provider, []
    provider.is_available = lambda: times.append(time.time()) or True
    service.retry(max_attempts=1)
    service.start("worker")

    def charge_after(status, retry_after):
        customer = f"customer-{len(times)}"
        provider.refusals[customer], provider.retry_after = iter([status]), retry_after
        await_end(service, service.order(customer))
        assert service.dead_letters() == [], (status, retry_after)

    for status, retry_after, seconds in (429, None, 1), (503, None, 1), (503, "soon", 1), (429, "3", 3):
        charge_after(status, retry_after)
        assert times[-1] - times[-2] >= seconds
    date = int(time.time()) + 5
    charge_after(503, email.utils.formatdate(date, usegmt=True))
    assert times[-1] >= date
    assert_each_was_charged_once(service)


@pytest.mark.long_only
def test_a_charge_is_not_put_off_until_the_provider_has_forgotten_its_key(service):
    """A call that gets 503 may have charged."""
    order = service.order("acme")
    service.vhost.get("charges", 60)
    service.provider.refusals["acme"] = itertools.repeat(503)
    first_seen = int((time.time() - 21 * 3600) * 1000)
    publish(service.db, order, "charges", headers={"x-acemq-version": 1, "x-acemq-first-seen": first_seen})
    service.start("worker")
    service.await_dead_letters(1)
    assert (service.provider.calls, service.status(order)) == (["acme"], "charging")


@pytest.mark.long_only
@pytest.mark.parametrize("outage", ["NOLOGIN", "SET default_transaction_read_only = on"])
def test_an_outage_of_the_workers_database_costs_no_attempt(service, outage):
    """A session that begins while the role is read-only stays so, and the relay's checks keep it from being idle."""
    db = service.db
    service.retry(max_attempts=1)
    order = service.order("acme")
    message = service.vhost.get("charges", 60)
    service.start("worker", DATABASE_TIMEOUT_MS="4000")
    await_consumer(db, "charges", state="consuming")
    db.sql(f"ALTER ROLE {service.role} {outage}")
    db.sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = %s", (service.role,))
    with service.vhost.channel() as channel:
        channel.basic_publish("", "charges", message.body, message.properties)
    await_consumer(db, "charges", state="stopped")
    db.sql(f"ALTER ROLE {service.role} LOGIN; ALTER ROLE {service.role} RESET ALL")
    await_end(service, order)
    assert_each_was_charged_once(service)


@pytest.mark.long_only
def test_the_messages_of_an_order_share_a_key_and_a_repeated_order_adds_none(service):
    with service.db.relay_stopped():
        order = service.order("acme")
        assert service.post(json.dumps(order)) == 200
        assert service.db.sql("SELECT ordering_key FROM acemq.outbox") == [(f"order-{order['id']}",)] * 2


@pytest.mark.long_only
def test_the_deadline_decides_whichever_message_comes_first(service):
    def send(routing_key, order):
        service.db.sql("SELECT acemq.outbox_add('orders', %s, %s::jsonb)", (routing_key, json.dumps(order)))

    extended = service.order("extended")
    service.start_api(ORDER_EXPIRES_AFTER="1 ms")
    late = service.order("late")
    # The worker gets only the charge of the late order, and only an early expiry of the other one.
    service.vhost.get("expiries", 60)
    assert json.loads(service.vhost.get("charges", 60).body) == extended
    send("order.overdue", extended)
    service.start("worker")
    for name in "charges", "expiries":
        await_consumer(service.db, name, acked=1)
    assert (service.status(late), service.status(extended)) == ("expired", "placed")
    send("order.placed", extended)
    service.await_status(extended, "paid")
    assert service.provider.calls == ["extended"]


@pytest.mark.long_only
def test_a_rollback_deploys_and_takes_orders(service, tmp_path):
    ours, later = service.directory, tmp_path / "later"
    shutil.copytree(ours, later, ignore=shutil.ignore_patterns("node_modules"))
    (later / "node_modules").symlink_to(ours / "node_modules")
    (later / "dist/migrations/003_note.js").write_text(
        'export const up = (db) => db.schema.alterTable("orders").addColumn("note", "text").execute();')
    for service.directory in (later, ours):
        service.deploy()
    service.order("acme")
    assert service.db.sql("SELECT note FROM orders") == [(None,)]

    # The next release does not apply the migration again, and may not have lost an earlier one.
    service.directory = later
    service.deploy()
    (later / "dist/migrations/001_orders.js").unlink()
    with pytest.raises(RuntimeError, match="001_orders is missing"):
        service.deploy()


@pytest.mark.long_only
def test_sigterm_finishes_the_calls_and_leaves_no_claim(service):
    """One message waits for another worker's claim, and one for the provider's answer."""
    db, provider, may_answer = service.db, service.provider, threading.Event()
    service.callback(may_answer.set)
    contested = service.order("contested")
    db.sql("SELECT acemq.idempotency_claim('charge:' || %(id)s, '1 h', 'other')", contested)
    provider.is_available = lambda: may_answer.wait(60)
    worker = service.start("worker", PROVIDER_TIMEOUT_MS="600000")
    under_way = service.order("under-way")
    await_until(lambda: provider.calls, 60)

    worker.terminate()
    await_until(lambda: "stopping" in service.log("worker") or worker.poll() is not None, 60)
    next_one = service.order("next")
    may_answer.set()
    assert worker.wait(60) == 0, service.log("worker")
    assert service.status(under_way) == "paid" and provider.calls == ["under-way"]
    assert db.value("SELECT acemq.idempotency_forget('charge:' || %(id)s, 'other')", contested)
    assert db.sql("SELECT message_id FROM acemq.idempotency WHERE state = 'CLAIMED'") == []

    service.start("worker")
    for order in contested, next_one:
        service.await_status(order, "paid")
    assert service.dead_letters() == []
    assert_each_was_charged_once(service)


@pytest.mark.long_only
def test_sigterm_lets_the_api_answer(service):
    api = service.start_api()
    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.closing(service.db.connect()) as holder:
        holder.cursor().execute("BEGIN; LOCK orders")
        placing = pool.submit(service.order, "acme")
        waiting = "SELECT FROM pg_locks WHERE relation = 'orders'::regclass AND NOT granted"
        await_until(lambda: service.db.sql(waiting), 60)
        api.terminate()
        await_until(lambda: "stopping" in service.log("api") or api.poll() is not None, 60)
    assert service.status(placing.result()) == "placed" and api.wait(60) == 0


@pytest.mark.long_only
def test_a_lost_connection_is_logged_briefly(service):
    service.order("before")
    service.db.sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = %s", (service.role,))
    await_until(lambda: "terminating connection" in service.log("api"), 60)
    service.order("after")
    log = service.log("api")
    assert len(log.splitlines()) <= 3 and "secretKey" not in log, log


# ---- refusals ----


@pytest.mark.long_only
def test_permanent_refusals_hold_up_no_other_order(service):
    """There are twice as many as the concurrency.  A dead letter that is sent again is treated like the first."""
    service.retry(retry_delay="30 s")
    service.start("worker")
    orders = []
    for number, status in zip(range(20), itertools.cycle([400, 404, 410, 413, 422])):
        service.provider.refusals[f"refused-{number}"] = iter([status] * 2)
        orders.append(service.order(f"refused-{number}"))
    service.await_status(service.order("healthy"), "paid")
    for _ in range(2):
        assert all("the provider answered 4" in error for error in service.await_dead_letters(20))
        assert {service.status(order) for order in orders} == {"placed"}
        retry_dead_letters(service.db)
    for order in orders:
        service.await_status(order, "paid")
    assert_each_was_charged_once(service)


@pytest.mark.long_only
def test_a_refusal_that_can_pass_is_tried_again(service):
    service.start("worker")
    for status in 401, 403, 407, 408, 409, 423, 425, 429, 499:
        service.provider.refusals[f"answer-{status}"] = iter([status])
        service.await_status(service.order(f"answer-{status}"), "paid")
    assert service.dead_letters() == []


@pytest.mark.long_only
@pytest.mark.parametrize("doubt", ["error", "timeout", "kill", "lost claim"])
def test_a_refusal_is_tried_again_if_another_call_may_have_charged(service, doubt):
    db, provider = service.db, service.provider
    service.retry(max_attempts=25)
    workers = [service.start("worker", PROVIDER_TIMEOUT_MS="2000")]

    def first_call():
        provider.is_available = lambda: True
        if doubt == "timeout":
            await_until(lambda: "timeout" in service.log("worker"), 60)
        elif doubt == "kill":
            kill(workers[0])
            service.start("worker")
        elif doubt == "lost claim":
            db.sql("DELETE FROM acemq.idempotency")
        return True

    provider.is_available = first_call
    provider.refusals["acme"] = iter([{"error": 500, "lost claim": 422}.get(doubt), 422])
    order = service.order("acme")
    await_end(service, order)
    assert len(provider.calls) >= 3 and service.dead_letters() == []
    assert_each_was_charged_once(service)


@pytest.mark.long_only
def test_an_order_expires_if_its_deadline_passes_during_a_refused_call(service):
    service.provider.is_available = lambda: service.db.sql("UPDATE orders SET expires_at = now() RETURNING id")
    service.provider.refusals["acme"] = iter([422])
    service.retry(retry_delay="30 s")
    service.start("worker")
    order = service.order("acme")
    service.await_dead_letters(1)
    assert service.status(order) == "expired"


# ---- a silent database ----

HURRIED = {"DATABASE_TIMEOUT_MS": "3000", "PROVIDER_TIMEOUT_MS": "1000", "STOP_TIMEOUT_MS": "3000"}


@pytest.fixture
def tunnel(service):
    """The role's limits are shortened too."""
    service.db.sql(edited(edited(ROLE_LIMITS, "15 s", "2 s"), "30 s", "4 s").replace("payments", service.role))
    with Tunnel(service.db.cluster.port) as made:
        yield made


@pytest.mark.long_only
def test_the_service_goes_on_when_the_database_vanishes(service, tunnel):
    """The worker's session stays, and with it the locks of an open transaction."""
    settings = HURRIED | {"PGPORT": str(tunnel.port)}
    service.retry(max_attempts=25)
    worker = service.start("worker", **settings)
    for answer in b"claimed", b"charging", b"BEGIN", b"held", b"COMMIT":
        vanished = tunnel.vanish_at(answer)
        failures = service.log("worker").count("timeout")
        service.await_status(service.order(answer.decode()), "paid")
        await_until(lambda before=failures: service.log("worker").count("timeout") > before, 60, "it has logged why")
        assert vanished.is_set()
    assert_each_was_charged_once(service)

    api = service.start_api(**settings)
    order = json.dumps({"id": "0b9c6f0e-5a52-4c1b-9d53-7f1f4e2a8c11", "customer": "acme", "cents": 1})
    tunnel.vanish_at(b"INSERT 0 1")
    assert service.post(order) == 500
    await_until(lambda: service.post(order) == 201, 60)
    tunnel.vanish()
    for process in worker, api:
        process.terminate()
        process.wait(60)


@pytest.mark.long_only
def test_a_silent_database_costs_no_attempt_and_a_slow_statement_does(service, tunnel):
    service.retry(max_attempts=1)
    service.start("worker", PGPORT=str(tunnel.port), **HURRIED)
    await_consumer(service.db, "charges", state="consuming")
    with tunnel.paused():
        order = service.order("acme")
        await_consumer(service.db, "charges", state="stopped")
    service.await_status(order, "paid")
    service.db.sql("""CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); END';
                      CREATE TRIGGER slow BEFORE UPDATE ON orders EXECUTE FUNCTION slow()""")
    service.order("slow")
    assert "statement timeout" in service.await_dead_letters(1)[0]


# ---- a copy outside the checkout ----


def test_the_links_stay_inside_the_folder():
    targets = re.findall(r"\]\((.*?)\)", (EXAMPLES / "payments/README.md").read_text())
    assert targets and [target for target in targets if ".." in target] == []


def test_its_own_test_passes_without_a_broker(built_example, cluster, install):
    """This is `npm test` without its build, which would rewrite files that other tests are running."""
    command = json.loads((built_example / "package.json").read_text())["scripts"]["test"].removeprefix("tsc && ")
    with plain_database(cluster, "own_test") if install == "plain" else cluster.database("own_test") as db:
        environment = {"PATH": path_with_node(), **cluster.environment(db.name)}
        processes.run_as(None, command.split(), built_example, environment)
        assert db.sql("SELECT status FROM orders") == [("paid",)]


@pytest.mark.long_only
def test_the_stand_in_serves_a_worker_and_the_test_refuses_its_database(service):
    (port,) = processes.free_ports(1)
    service.start("stand-in", PROVIDER_PORT=str(port))
    service.start("worker", PROVIDER_URL=f"http://127.0.0.1:{port}/charges")
    service.await_status(service.order("acme"), "paid")
    service.await_status(service.order("poor", CREDIT_LIMIT + 1), "declined")
    assert service.log("stand-in").count("charged 1990 cents") == 1
    with pytest.raises(RuntimeError, match="55000"):
        processes.run_as(None, ["node", "--test", "dist/orders.test.js"], service.directory,
                         {**service.environment, "PGUSER": service.owner})


# ---- the rest of the service ----


@pytest.mark.long_only
def test_only_an_order_whose_charge_has_not_begun_expires(service):
    db = service.db
    service.start("worker")
    service.await_status(service.order("poor", CREDIT_LIMIT + 1), "declined")
    service.provider.fails_after_charging = True
    in_doubt = service.order("in-doubt")
    assert "answered 500" in service.await_dead_letters(1)[0]
    db.sql("SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters")
    db.sql("UPDATE orders SET expires_at = now() WHERE id = %(id)s", in_doubt)
    db.sql("SELECT acemq.outbox_add('orders', 'order.overdue', %s::jsonb)", (json.dumps(in_doubt),))
    await_consumer(db, "expiries", acked=1)
    assert service.status(in_doubt) == "charging"

    service.start_api(ORDER_EXPIRES_AFTER="10 ms")
    db.sql(f"REVOKE ALL ON FUNCTION acemq.idempotency_claim(text, interval, text) FROM {service.role}")
    late = service.order("late")
    service.await_status(late, "expired")
    service.await_dead_letters(1)
    db.sql(f"SELECT acemq.grant_access('{service.role}', 'stores')")
    by_scheduling_with_a_new_id(db, late)
    assert service.status(late) == "expired" and service.provider.charges == [("in-doubt", 1990)]


@pytest.mark.long_only
def test_bad_payloads(service):
    service.retry(retry_delay="30 s")
    worker = service.start("worker")
    order = service.order("acme")
    service.await_status(order, "paid")
    repeats = [order, {**order, "cents": 1}, {**order, "customer": "other"}]
    assert [service.post(json.dumps(repeat)) for repeat in repeats] == [200, 409, 409]
    assert service.post(" " * 20000) == 413
    other = {**order, "id": "0b9c6f0e-5a52-4c1b-9d53-7f1f4e2a8c11"}
    bad = {"{": "", "null": "", json.dumps({**other, "customer": "\0"}): "",  # The relay posts none of these three.
           json.dumps({**other, "cents": -1}): "$.cents", json.dumps({**other, "id": "7"}): "$.id"}
    for body, error in bad.items():
        assert service.post(body) == 400
        publish(service.db, body.encode(), "charges", content_type="application/json")
        assert error in service.await_dead_letters(1)[0]
        service.db.sql("SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters")
    assert worker.poll() is None
    assert_each_was_charged_once(service)


@pytest.mark.long_only
@pytest.mark.parametrize("version, changes, error", [(2, {"currency": "JPY"}, "unknown version 2"),
                                                     (1, {"cents": 1}, "differs"),
                                                     (1, {"customer": "other"}, "differs")])
def test_a_message_that_may_mean_another_charge_is_refused(service, version, changes, error):
    order = service.order("acme")
    service.vhost.get("charges", 60)
    service.db.sql("SELECT acemq.outbox_add('', 'charges', %s, version => %s)", (json.dumps(order | changes), version))
    service.start("worker")
    await_until(lambda: service.provider.calls or service.dead_letters(), 60)
    assert (service.provider.calls, service.status(order)) == ([], "placed")
    assert error in service.await_dead_letters(1)[0]


@pytest.mark.long_only
def test_an_order_is_paid_only_if_the_provider_says_so(service):
    service.start("worker")
    for service.provider.success_body in (b'{"paid": false}', b'{"status": "pending"}', b"null", b"<html>", b""):
        order = service.order("acme")
        await_end(service, order)
        service.db.sql("SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters")
        assert service.status(order) == "charging"


@pytest.mark.long_only
def test_a_silent_provider(service):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        service.start("worker", PROVIDER_URL=f"http://127.0.0.1:{silent.getsockname()[1]}", PROVIDER_TIMEOUT_MS="100")
        service.order("acme")
        assert "timeout" in service.await_dead_letters(1)[0]


@pytest.mark.long_only
def test_a_worker_with_another_secret_charges_nothing(service):
    worker = service.start("worker", ACEMQ_ENDPOINT_SECRET="A" * 44)
    order = service.order("acme")
    await_until(lambda: "wrong signature" in (consumer(service.db, "charges")["problem"] or ""), 60)
    assert service.provider.calls == []
    kill(worker)
    service.start("worker")
    service.await_status(order, "paid")


@pytest.mark.long_only
def test_an_order_and_its_event_roll_back_together(service):
    service.start_api(ORDER_EXPIRES_AFTER="no interval")
    order = {"id": "0b9c6f0e-5a52-4c1b-9d53-7f1f4e2a8c11", "customer": "acme", "cents": 1}
    assert service.post(json.dumps(order)) == 500
    service.db.sql("SELECT acemq.outbox_sweep('1 min')")
    assert service.db.sql("TABLE orders") == [] and service.vhost.count("charges") == 0


@pytest.mark.long_only
def test_a_deploy_fails_each_time_that_the_broker_refuses_it(built_example, db):
    db.vhost.declare_exchange("orders", "fanout")
    with Payments(built_example, db, db.vhost) as service:
        for deploy in (service.install, service.deploy):
            with pytest.raises(RuntimeError, match="AQ006"):
                deploy()
