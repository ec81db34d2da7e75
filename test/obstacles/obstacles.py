"""The table of obstacles.  Add a row for each new way in which messages can get stuck."""

import contextlib
import pathlib
import random
import shutil
import subprocess
import threading

import pytest

import processes
from checks import await_until
from cluster import fetch
from consuming import WAIT
from flows import CONSUMERS, HANDLERS, LANES, Obstacle

SEED = 5
NONE = frozenset()
ALL = CONSUMERS | LANES
BYSTANDERS = LANES | {"bystander"}
SENT = frozenset({"sent"})
FUNCTIONS = "single, batch, ordered, saga"


def open_transaction(statement, named=True):
    @contextlib.contextmanager
    def arise(flows):
        with contextlib.closing(flows.db.connect()) as session:
            fetch(session, statement)
            yield rf"process {session.get_backend_pid()}\b" if named else None
    return arise


def statements(begin, end, cause=None):
    """They may name the consumers' {role}."""
    @contextlib.contextmanager
    def arise(flows):
        flows.db.sql(begin.replace("{role}", flows.run_as))
        try:
            yield cause
        finally:
            flows.db.sql(end.replace("{role}", flows.run_as))
    return arise


@contextlib.contextmanager
def queue_of_locks(flows):
    """The handlers wait for a statement that itself waits for a forgotten transaction."""
    with open_transaction("LOCK work IN ROW EXCLUSIVE MODE")(flows) as cause:
        with contextlib.closing(flows.db.connect(autocommit=True)) as waiter:
            thread = threading.Thread(target=fetch, args=(waiter, "BEGIN; LOCK work; COMMIT"))
            thread.start()
            await_until(lambda: flows.db.sql("SELECT FROM pg_locks WHERE NOT granted"), WAIT)
            try:
                yield cause
            finally:
                flows.db.sql("SELECT pg_terminate_backend(unnest(pg_blocking_pids(%s)))", (waiter.get_backend_pid(),))
                thread.join()


@contextlib.contextmanager
def locked_outbox(flows):
    """The worker needs the outbox to notice a resume, so row locks hold the messages until it has."""
    with contextlib.closing(flows.db.connect()) as session:
        fetch(session, "SELECT FROM acemq.outbox FOR UPDATE")
        flows.db.sql("SELECT acemq.relay_resume()")
        flows.db.await_state("idle", "relaying", timeout=WAIT)
        fetch(session, "LOCK acemq.outbox IN EXCLUSIVE MODE")
        yield rf"process {session.get_backend_pid()}\b"


def full_disk(table, cause):
    """The table is on a file system of its own.  The WAL stays outside."""
    @contextlib.contextmanager
    def arise(flows):
        db = flows.db
        path = processes.new_dir("disk", db.cluster.user)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16m", "tmpfs", path], check=True)
        ballast = pathlib.Path(path, "ballast")
        try:
            location = processes.make_dir(path + "/small", db.cluster.user, 0o700)
            db.sql("CREATE TABLESPACE small LOCATION %s", (location,))
            db.sql(f"ALTER TABLE {table} SET TABLESPACE small")
            ballast.write_bytes(bytes(shutil.disk_usage(path).free))
            yield cause
        finally:
            ballast.unlink(missing_ok=True)
            db.sql(f"ALTER TABLE {table} SET TABLESPACE pg_default")
            db.sql("DROP TABLESPACE small")
            subprocess.run(["umount", "--lazy", path], check=True)
    return arise


@contextlib.contextmanager
def missing_standby(flows):
    flows.db.sql("SET synchronous_commit = local")
    flows.db.cluster.configure(synchronous_standby_names="absent")
    try:
        yield
    finally:
        flows.db.cluster.configure(synchronous_standby_names=None)


def user_limit(name, value):
    @contextlib.contextmanager
    def arise(flows):
        limits = f'U = <<"{flows.user}">>, rabbit_auth_backend_internal:'
        flows.broker.eval(limits + f'set_user_limits(U, #{{<<"{name}">> => {value}}}, U)')
        try:
            yield
        finally:
            flows.broker.eval(limits + 'clear_user_limits(U, <<"all">>, U)')
        if name == "max-channels":
            flows.db.restart_worker(WAIT)  # the receiver would keep to the limit for ten minutes
    return arise


def missing_permission(**patterns):
    @contextlib.contextmanager
    def arise(flows):
        flows.permit(**patterns)
        try:
            yield
        finally:
            flows.permit()
    return arise


@contextlib.contextmanager
def memory_alarm(flows):
    with flows.broker.memory_alarm():
        yield


@contextlib.contextmanager
def disk_alarm(flows):
    before = flows.broker.eval("rabbit_disk_monitor:get_disk_free_limit()")
    flows.broker.eval(f"rabbit_disk_monitor:set_disk_free_limit({10 ** 15})")
    try:
        yield
    finally:
        flows.broker.eval(f"rabbit_disk_monitor:set_disk_free_limit({before})")


@contextlib.contextmanager
def frozen_broker(flows):
    flows.broker.freeze()
    try:
        yield
    finally:
        flows.broker.thaw()


def frozen_queues(*queues):
    @contextlib.contextmanager
    def arise(flows):
        with contextlib.ExitStack() as stack:
            for queue in queues:
                stack.enter_context(flows.broker.suspended_queue(flows.db.vhost, queue))
            yield
    return arise


def policy(definition):
    """For the queue "sent"."""
    @contextlib.contextmanager
    def arise(flows):
        flows.broker.ctl("set_policy", "-p", flows.db.vhost.name, "obstacle", "^sent$", definition)
        try:
            yield
        finally:
            flows.broker.ctl("clear_policy", "-p", flows.db.vhost.name, "obstacle")
    return arise


@contextlib.contextmanager
def missing_queue(flows):
    flows.db.vhost.delete("sent")
    try:
        yield
    finally:
        flows.db.vhost.declare("sent")


def failing_trigger(event):
    return statements(
        f"""CREATE FUNCTION public.meddle() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'meddling'; END $$;
            CREATE TRIGGER meddle BEFORE {event} ON acemq.outbox FOR EACH ROW EXECUTE FUNCTION public.meddle()""",
        "DROP FUNCTION meddle CASCADE", "meddling")


def renames(old, new):
    return "".join(f"ALTER FUNCTION {old}{name} RENAME TO {new}{name};" for name in FUNCTIONS.split(", "))


QUEUE_CONSUMERS = HANDLERS - {"saga"}
SENT_ROWS = "FROM acemq.outbox WHERE routing_key = 'sent'"

GROUPS = {
    "locks": [
        Obstacle("row lock", open_transaction("SELECT FROM totals FOR UPDATE"), HANDLERS, BYSTANDERS),
        Obstacle("table lock", open_transaction("LOCK work"), HANDLERS, BYSTANDERS),
        Obstacle("queue of locks", queue_of_locks, HANDLERS, BYSTANDERS),
        Obstacle("prepared transaction", statements("BEGIN; LOCK work; PREPARE TRANSACTION 'p'", "COMMIT PREPARED 'p'",
                                                    "prepared transaction"), HANDLERS, BYSTANDERS),
        Obstacle("locked keys", open_transaction("LOCK acemq.idempotency"), CONSUMERS - {"saga"}, LANES | {"saga"}),
        Obstacle("endless handler", statements("SELECT setval('spinning', 1)", "SELECT setval('spinning', 0)",
                                               "no progress"), HANDLERS, BYSTANDERS)],
    "faults": [
        Obstacle("missing grant", statements(f"REVOKE ALL ON FUNCTION {FUNCTIONS} FROM PUBLIC",
                                             f"GRANT ALL ON FUNCTION {FUNCTIONS} TO PUBLIC", "permission denied"),
                 HANDLERS, BYSTANDERS),
        Obstacle("missing function", statements(renames("", "old_"), renames("old_", ""), "does not exist"),
                 HANDLERS, BYSTANDERS),
        Obstacle("read-only role", statements("ALTER ROLE {role} SET default_transaction_read_only = on",
                                              "ALTER ROLE {role} RESET ALL"), CONSUMERS, LANES, preloaded=True),
        Obstacle("no login", statements("ALTER ROLE {role} NOLOGIN", "ALTER ROLE {role} LOGIN"), CONSUMERS, LANES,
                 preloaded=True),
        Obstacle("full disk", full_disk("work", "No space left"), HANDLERS, BYSTANDERS),
        Obstacle("missing standby", missing_standby, NONE, NONE, preloaded=True)],
    "broker": [
        Obstacle("memory alarm", memory_alarm, LANES, CONSUMERS, preloaded=True),
        Obstacle("disk alarm", disk_alarm, LANES, CONSUMERS, preloaded=True),
        Obstacle("frozen broker", frozen_broker, ALL, NONE, preloaded=True),
        Obstacle("frozen sources", frozen_queues(*QUEUE_CONSUMERS), QUEUE_CONSUMERS, ALL - QUEUE_CONSUMERS,
                 preloaded=True),
        Obstacle("frozen destination", frozen_queues("sent"), SENT, ALL - SENT),
        Obstacle("full destination", policy('{"max-length": 0, "overflow": "reject-publish"}'), SENT, ALL - SENT),
        Obstacle("missing destination", missing_queue, SENT, ALL - SENT),
        Obstacle("no connection", user_limit("max-connections", 0), CONSUMERS, NONE, preloaded=True),
        Obstacle("two connections", user_limit("max-connections", 2), NONE, LANES, preloaded=True),
        Obstacle("five channels", user_limit("max-channels", 5), NONE, NONE, preloaded=True),
        Obstacle("no right to read", missing_permission(read="^(?!(single|batch|ordered)$)"), QUEUE_CONSUMERS,
                 ALL - QUEUE_CONSUMERS, preloaded=True),
        Obstacle("no right to write", missing_permission(write="^(?!amq.default$)"), LANES, CONSUMERS, preloaded=True)],
    "outbox": [
        Obstacle("locked rows", open_transaction(f"SELECT {SENT_ROWS} FOR UPDATE", named=False), SENT, ALL - SENT,
                 preloaded=True),
        Obstacle("open cancel", open_transaction(f"SELECT acemq.outbox_cancel((SELECT message_id {SENT_ROWS}"
                                                 " ORDER BY id LIMIT 1))", named=False), SENT, ALL - SENT,
                 preloaded=True),
        Obstacle("locked outbox", locked_outbox, LANES, NONE, preloaded=True),
        Obstacle("outbox on a full disk", full_disk("acemq.outbox", None), NONE, CONSUMERS, preloaded=True),
        Obstacle("failing trigger", failing_trigger("UPDATE OR DELETE"), LANES, NONE, preloaded=True)],
}


def marks(obstacle, chosen):
    size = [] if obstacle is chosen else [pytest.mark.long_only]
    return [*size, pytest.mark.needs_root] if "full disk" in obstacle.name else size


def cases(group):
    """The obstacles of a group.  Without --long, only a seeded choice of one runs."""
    chosen = random.Random(f"{SEED} {group}").choice(GROUPS[group])
    return [pytest.param(obstacle, id=obstacle.name, marks=marks(obstacle, chosen)) for obstacle in GROUPS[group]]
