"""Runs the instances of a program of examples/consumers, in a database where a test can hold or fail their work."""

import contextlib
import functools
import json
import os
import re
import signal

import pytest

import processes
from checks import await_until
from cluster import fetch
from consuming import publish
from manual import code_block
from stacks import PASSWORD, Project, cases

PAGE = "consumers/application-consumer.md"
ROLE = code_block(PAGE, containing="ALTER ROLE")
MAX_ATTEMPTS = 10
WAIT = 60  # seconds; only a failing test waits that long
WORK, COMMIT = 1, 2  # the steps at which a transaction can be held

each_program = pytest.mark.parametrize("consumer", cases("CONSUMERS"), ids=lambda consumer: consumer.name)

FAULTS = f"""
    CREATE TABLE faults (id bigint, revision bigint, state text, times int);
    CREATE SEQUENCE attempts;
    CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
    DECLARE
        fault faults := (SELECT f FROM faults f WHERE (id, revision) = (NEW.id, NEW.revision));
    BEGIN
        IF fault IS NOT NULL AND nextval('attempts') <= fault.times THEN
            RAISE USING ERRCODE = fault.state;
        END IF;
        RETURN NEW;
    END $$;
    CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql
    AS $$ BEGIN PERFORM pg_advisory_xact_lock_shared(TG_ARGV[0]::int); RETURN NEW; END $$;
    CREATE TRIGGER fail BEFORE INSERT ON sale_copies FOR EACH ROW EXECUTE FUNCTION fail();
    CREATE TRIGGER hold BEFORE INSERT ON sale_copies FOR EACH ROW EXECUTE FUNCTION hold({WORK});
    CREATE CONSTRAINT TRIGGER hold_commit AFTER INSERT OR UPDATE ON sale_copies INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION hold({COMMIT})"""

# A handler derives the id of its receipt.  With a suffix, work that is done twice still gives two receipts.
DISTINCT_RECEIPTS = """
    CREATE FUNCTION add_suffix() RETURNS trigger LANGUAGE plpgsql
    AS $$ BEGIN NEW.message_id := NEW.message_id || '/' || gen_random_uuid(); RETURN NEW; END $$;
    CREATE TRIGGER add_suffix BEFORE INSERT ON acemq.outbox
        FOR EACH ROW WHEN (NEW.routing_key = 'receipts') EXECUTE FUNCTION add_suffix()"""


@functools.cache
def built(build, source):
    """The project and the command that a function of a stack makes of this text.  All tests share them."""
    project = Project(processes.new_dir("program"))
    return project, build(project, source)


def send(db, *revisions, total=5):
    """Changes of sale 1, whose ids are their revisions."""
    db.sql("""SELECT acemq.outbox_add('orders', 'order.changed',
                                      jsonb_build_object('id', 1, 'total', %s, 'revision', n),
                                      message_id => n::text, ordering_key => 'sent', correlation_id => 'café ' || n)
              FROM unnest(%s) n""", (total, list(revisions)))
    db.sql("SELECT acemq.outbox_sweep('2 min')")


def in_order(last):
    return [(1, revision) for revision in range(1, last + 1)]


def lock_waits(db, role):
    return db.value("SELECT count(*) FROM pg_stat_activity WHERE usename = %s AND wait_event_type = 'Lock'", (role,))


class Receiver:
    """A context manager.  The instances log in as the role reports, which is set up as the manual says."""

    def __init__(self, db, consumer, source=None):
        self.set_up(db, *built(consumer.build, source or consumer.source))

    def set_up(self, db, project, command):
        self.db, self.project, self.command = db, project, command
        self.log = processes.write_file(os.path.join(processes.new_dir("receiver"), "log"), "")
        self.instances = []
        self.is_supervised = False
        self.receipts = {}  # by message id, since a relay repeats messages after a restart

    def definitions(self):
        return code_block(PAGE, containing="declare_exchange")

    def __enter__(self):
        self.db.sql(self.definitions() + code_block(PAGE, containing="CREATE TABLE") + f"""
            {FAULTS};
            {DISTINCT_RECEIPTS};
            CREATE ROLE reports LOGIN PASSWORD '{PASSWORD}';
            GRANT SELECT, INSERT, UPDATE ON sale_copies TO reports;
            {ROLE}""")
        self.db.sql("SELECT acemq.topology_wait('2 min')")
        self.project.connect(self.db, "reports")
        self.environment = self.project.environment | {
            "AMQP_URL": self.db.vhost.url(password=self.db.vhost.broker.password)}
        return self

    def __exit__(self, *_):
        self.kill()
        print("\n".join(line for line in self.logged().splitlines() if not line.startswith("\t"))[-5000:])
        self.db.cluster.ensure_running()
        self.end_sessions()
        self.db.sql("DROP OWNED BY reports; DROP ROLE reports")
        assert PASSWORD not in self.logged() and self.db.vhost.broker.password not in self.logged()

    # ---- the instances ----

    def connect_through(self, port):
        self.project.connect(self.db, "reports", port)
        self.environment |= self.project.environment

    def start(self):
        self.instances.append(processes.spawn(["bash", "-c", f"exec env {self.command}"], None, self.project.directory,
                                              self.log, os.environ | self.environment, signal.SIGKILL))

    def kill(self):
        while self.instances:
            instance = self.instances.pop()
            instance.kill()
            instance.wait()

    def terminate(self):
        for instance in self.instances:
            instance.terminate()

    def await_exit(self):
        """A JVM reports the signal even after an orderly shutdown."""
        while self.instances:
            assert self.instances[-1].wait(WAIT) in (0, 128 + signal.SIGTERM)
            self.instances.pop()

    def stop(self):
        self.terminate()
        self.await_exit()

    def wait(self, condition, what):
        """Meanwhile an instance may only exit if it is supervised, and with an error.  It is then started again."""
        def supervise():
            for instance in [instance for instance in self.instances if instance.poll() is not None]:
                assert self.is_supervised and instance.returncode > 0, f"exit status {instance.returncode}"
                self.instances.remove(instance)
                self.start()
            return condition()

        return await_until(supervise, WAIT, what, 0.1)

    def channels(self, queue="reports"):
        """The broker's processes for the channels that have subscribed."""
        name = f'rabbit_misc:r(<<"{self.db.vhost.name}">>, queue, <<"{queue}">>)'
        listed = self.db.vhost.broker.eval(f"{{ok, Q}} = rabbit_amqqueue:lookup({name}),"
                                           " [pid_to_list(element(1, C)) || C <- rabbit_amqqueue:consumers(Q)]")
        return set(re.findall(r"<.*?>", listed))

    def await_subscriptions(self, queue="reports"):
        self.wait(lambda: len(self.channels(queue)) == len(self.instances), "every instance has subscribed")

    def logged(self):
        with open(self.log, encoding="utf-8", errors="replace") as log:
            return log.read()

    # ---- faults ----

    def fail(self, sale, revision, state, times=1000):
        self.db.sql("SELECT setval('attempts', 1, false); INSERT INTO faults VALUES (%s, %s, %s, %s)",
                    (sale, revision, state, times))

    @contextlib.contextmanager
    def holding(self, step):
        with contextlib.closing(self.db.connect(True)) as session:
            fetch(session, "SELECT pg_advisory_lock(%s)", (step,))
            yield

    def await_held(self):
        self.wait(lambda: lock_waits(self.db, "reports") or self.assert_no_dead_letter(), "a transaction is held")

    def end_sessions(self):
        self.db.sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'reports'")

    def await_failures(self, count):
        def failures():
            self.assert_no_dead_letter()
            return self.logged().count("could not handle message")

        goal = failures() + count
        self.wait(lambda: failures() >= goal, f"{count} more failures")

    def outlast_the_attempts(self):
        """Those of two instances."""
        self.await_failures(2 * MAX_ATTEMPTS + 1)

    # ---- results ----

    def handled(self):
        """The sale and revision of each receipt that the broker has got so far, in order."""
        for message in self.db.vhost.drain("receipts"):
            self.receipts.setdefault(message.properties.message_id, message)
        bodies = [json.loads(message.body) for message in self.receipts.values()]
        return [(body["id"], body["revision"]) for body in bodies]

    def await_handled(self, sale, revision):
        self.wait(lambda: (sale, revision) in self.handled(), lambda: f"{sale, revision} is in {self.handled()}")
        self.db.sql("SELECT acemq.outbox_sweep('2 min')")
        return self.handled()

    def take_dead_letter(self):
        (message,) = self.wait(lambda: self.db.vhost.drain("reports.dlq"), "there is a dead letter")
        return message

    def assert_no_dead_letter(self):
        assert self.db.vhost.count("reports.dlq") == 0, "a healthy message is a dead letter"

    def send_again(self, message):
        self.db.sql("SELECT acemq.outbox_add_bytes('', 'reports', %s, message_id => %s, type => %s)",
                    (message.body, message.properties.message_id, message.headers["x-acemq-type"]))


def by_sale(receipts):
    """Those of one sale keep their order."""
    return sorted(receipts, key=lambda receipt: receipt[0])


def check_copy_of_a_view(app):
    """The messages arrive in the order of sending, and then backwards, so that a deletion comes first."""
    def await_receipts(count):
        app.wait(lambda: app.assert_no_dead_letter() or len(app.handled()) >= count, f"there are {count} receipts")
        return app.handled()

    db = app.db
    db.vhost.declare("spare", "orders")
    db.sql("""CREATE TABLE sales (id bigint PRIMARY KEY, total int, note text);
              CREATE VIEW sale_state AS TABLE sales;
              CREATE CONSTRAINT TRIGGER publish AFTER INSERT OR UPDATE OR DELETE ON sales INITIALLY DEFERRED
              FOR EACH ROW EXECUTE FUNCTION acemq.state_trigger('orders', 'order', 'sale_state', 'id')""")
    for change in ("INSERT INTO sales VALUES (1, 5), (2, 6), (3, 7)", "UPDATE sales SET total = 8 WHERE id = 1",
                   "DELETE FROM sales WHERE id > 1", "INSERT INTO sales VALUES (3, 9)"):
        db.sql(change)
    messages = db.vhost.drain("spare", 7, WAIT)
    bodies = [json.loads(message.body) for message in messages]
    sent = [(body["id"], body["revision"]) for body in bodies]
    last = dict(sorted(sent))
    copies = [(1, 8, last[1], False), (2, None, last[2], True), (3, 9, last[3], False)]
    app.start()
    assert by_sale(await_receipts(len(sent))) == by_sale(sent)
    assert db.sql("TABLE sale_copies ORDER BY id") == copies

    db.sql("TRUNCATE sale_copies")
    for message in reversed(messages):
        headers = {"x-acemq-type": message.headers["x-acemq-type"], "x-acemq-version": 1}
        publish(db, message.body, "reports", content_type="application/json", headers=headers)
    assert by_sale(await_receipts(2 * len(sent))) == by_sale(sent + sent[::-1])
    assert db.sql("TABLE sale_copies ORDER BY id") == copies
