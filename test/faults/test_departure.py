"""A worker that is to leave, a server that is to stop, while the broker does what it can to keep them (G7)."""

import threading
import time

import pytest

import processes
from checks import await_until
from fake_broker import FakeBroker, spec
from load import Load, worker_pid


def nothing_is_said(fake):
    """Of the next connection, after its login."""
    fake.on_method = lambda conn, channel, method: method.NAME == "Channel.Open"


def silent_greeting(fake):
    fake.on_protocol_header = lambda conn: None


def half_a_body(fake):
    """The broker stops reading in the middle of a long one."""
    fake.begun = threading.Event()
    fake.on_body = lambda conn, channel, length: (fake.begun.set(), time.sleep(60))


def blocked(fake):
    fake.on_method = lambda conn, channel, method: method.NAME == "Confirm.Select" and (
        conn.answer(channel, method), conn.method(0, spec.Connection.Blocked("for good"))) and True


def no_confirm(fake):
    fake.on_publish = lambda conn, message: None


STATES = [silent_greeting, nothing_is_said, half_a_body, blocked, no_confirm]

# The longest timeouts that a user may set: it is not they that end the wait.
PATIENCE = {f"acemq.{name}": "60s" for name in ("io_timeout", "connect_timeout", "confirm_timeout")}


def bring_about(db, state):
    """The worker is in it when this returns, as far as the broker can tell."""
    fake = db.fake
    state(fake)
    before, published = fake.accepted, len(fake.published)
    for conn in list(fake.conns):
        conn.reset()
    await_until(lambda: fake.accepted > before, what="the worker has come again")
    load = Load(db)
    load.add(1, keys=0, body="x" * 14_000_000 if state is half_a_body else None)
    if state is blocked:
        db.await_state("blocked")
    elif state is no_confirm:
        await_until(lambda: len(fake.published) > published, what="it is sent")
    elif state is half_a_body:
        assert fake.begun.wait(10)
    return load


@pytest.fixture
def patient(make_database):
    with FakeBroker() as fake, make_database({"acemq.url": fake.url(), **PATIENCE}) as database:
        database.fake = fake
        fake.conn()
        yield database


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("state", STATES)
@pytest.mark.extension_only("only the extension's launcher asks a worker to leave")
def test_asked_to_leave(patient, state):
    """By our own launcher: it goes at once, and no FATAL is left behind that would be an alarm somewhere."""
    load = bring_about(patient, state)
    pid, mark, begun = worker_pid(patient), patient.cluster.log_mark(), time.monotonic()
    patient.fake.behave()  # the connection that there is stays as it is
    patient.sql("SELECT acemq.worker_restart()")
    await_until(lambda: pid not in patient.cluster.backends("acemq worker", patient.name), 40, "it has left")
    assert time.monotonic() - begun < 30  # all timeouts are of a minute
    load.await_empty()
    load.check(patient.fake.ids, losses=1)
    load.check_uncharged()
    assert "FATAL:" not in patient.cluster.log_since(mark)


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("state", STATES)
def test_the_server_stops(patient, state):
    """pg_ctl stop -m fast, without waiting for any timeout; afterwards everything goes out."""
    load = bring_about(patient, state)
    patient.close()
    seconds = patient.cluster.stop("fast")
    patient.fake.behave()
    for conn in list(patient.fake.conns):  # that of acemq-relay outlives the server
        conn.reset()
    patient.cluster.start()
    load.failed_before = 0
    load.await_empty()
    load.check(patient.fake.ids, losses=1)
    load.check_uncharged()
    print(f"{state.__name__}: stopped in {seconds:.2f} s")
    assert seconds < 30  # a checkpoint is part of it


def is_being_called(port):
    """Somebody waits for the answer to a connect (SYN_SENT)."""
    with open("/proc/net/tcp", encoding="ascii") as connections:
        return f":{port:04X} 02 " in connections.read()


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("scheme", ["amqp", "amqps"])
def test_a_host_that_does_not_answer(make_database, install_cluster, scheme):
    """Neither DROP DATABASE of another database nor the server's end waits for the connect."""
    cluster = install_cluster
    (port,) = processes.free_ports(1)
    settings = {"acemq.url": f"{scheme}://guest@127.0.0.2:{port}/", **PATIENCE}
    with processes.nobody_answers_at("127.0.0.2", port), cluster.database("bystander", extensions=()) as bystander, \
            make_database(settings) as database:
        await_until(lambda: is_being_called(port), 15, lambda: f"the worker connects; {database.status()}")
        begun = time.monotonic()
        bystander.drop()
        dropped = time.monotonic() - begun
        assert is_being_called(port)
        database.close()
        stopped = cluster.stop("fast")
    print(f"{scheme}: DROP DATABASE {dropped:.2f} s, stopped in {stopped:.2f} s")
    assert dropped < 30 and stopped < 30
