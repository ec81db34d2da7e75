"""What acemq-relay and the doctor say when its processes are set up wrongly, and when they are not."""

import contextlib
import glob
import os
import re

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, handler, publish_numbers, role
from doctor import await_clean_doctor, await_finding
from managed import Relay


def define(db, run_as, **options):
    db.vhost.declare("q")
    arguments = "".join(f", {name} => '{value}'" for name, value in options.items())
    db.sql(f"SELECT acemq.consumer_create('q', 'q', '{handler(db)}', run_as => '{run_as}'{arguments})")


@contextlib.contextmanager
def cluster_name(broker, name):
    """For the connections that are opened meanwhile."""
    broker.eval(f'rabbit_nodes:set_cluster_name(<<"{name}">>, <<"test">>)')
    try:
        yield
    finally:
        broker.eval('rabbit_runtime_parameters:clear_global(cluster_name, <<"test">>)')


def await_connected(db, relays):
    await_until(lambda: db.value("SELECT count(*) FROM acemq.relays WHERE status ->> 'state' = 'idle'") == relays, WAIT)


@pytest.mark.long_only
def test_a_process_on_another_virtual_host_is_reported(db, broker):
    other = broker.vhost()
    with role(db, "consumer") as handlers:
        define(db, handlers, ordered_by="id")
        with Relay(db, db.vhost, command="consume", PGUSER=handlers):
            await_clean_doctor(db)
            # The second is a standby, which never connects.
            sender = Relay(db, other)
            for stray in (sender, Relay(db, other, command="consume", PGUSER=handlers)):
                with stray:
                    detail = await_finding(db, "virtual hosts")
                    assert f'virtual host "{other.name}"' in detail and f'virtual host "{db.vhost.name}"' in detail
                    if stray is sender:  # It finds no witness there, so the messages wait.
                        await_finding(db, "replaced broker")
                    stray.stop()
                db.sql("SELECT acemq.relay_resume()")
                await_clean_doctor(db)
    both = ",".join(vhost.url(password=broker.password) for vhost in (db.vhost, other))
    assert "name different virtual hosts" in Relay(db, None, ACEMQ_URL=both).call("check").stderr
    broker.delete_vhost(other)


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("names, ok", [(("rabbit@one", "rabbit@two"), True), (("production", "staging"), False)])
def test_clusters_are_told_apart_by_names_that_were_given(plain, vhost, broker, names, ok):
    """Each node of a cluster without a name reports its own."""
    with contextlib.ExitStack() as stack:
        for count, name in enumerate(names, start=1):
            with cluster_name(broker, name):
                stack.enter_context(Relay(plain, vhost))
                await_connected(plain, count)
        assert plain.value("""SELECT ok FROM acemq.doctor() WHERE "check" = 'virtual hosts'""") == ok


def test_check_accepts_a_role_that_only_consumes(plain, vhost):
    def check(user):
        done = Relay(plain, vhost, PGUSER=user).call("check")
        return done.returncode, done.stderr

    plain.vhost = vhost
    with role(plain, "consumer") as handlers, role(plain, "producer") as application:
        define(plain, handlers, ordered_by="id")
        status, said = check(handlers)
        assert status == 0 and 'are fine for "acemq-relay consume"' in said and "operator" not in said
        assert plain.sql("TABLE acemq.consumer_lease") == []
        status, said = check(application)
        assert status == 1 and "'operator'" in said and "'consumer'" in said
        plain.sql("UPDATE acemq.identity SET database = 1")
        status, said = check(handlers)
        assert status == 1 and "is a copy" in said
        plain.sql("CREATE OR REPLACE VIEW acemq.installation AS SELECT text '0.1.0' AS version")
        status, said = check(handlers)
        assert status == 1 and "does not fit schema version 0.1.0" in said


@pytest.mark.long_only
def test_the_log_has_the_beginning_and_the_end_of_a_problem(db):
    with role(db, "consumer") as handlers:
        db.sql(f"ALTER ROLE {handlers} CONNECTION LIMIT 1")
        define(db, handlers)
        with Relay(db, db.vhost, command="consume", PGUSER=handlers) as process:
            process.await_log('consumer "q" has a problem: could not open a connection for a handler')
            assert "too many connections" in process.logged()
            db.sql(f"ALTER ROLE {handlers} CONNECTION LIMIT -1")
            process.await_log('consumer "q" works again')

            db.sql("DROP FUNCTION handle")
            publish_numbers(db, [1])
            process.await_log('consumer "q" is stopped')
            handler(db)
            await_consumer(db, acked=1)
            await_until(lambda: process.logged().count("works again") == 2, WAIT, process.logged)
            for line in process.logged().splitlines():
                assert re.match(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3} UTC acemq-relay: ", line)


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("is_journal", [True, False])
def test_only_the_journal_gets_no_times(plain, vhost, is_journal):
    relay = Relay(plain, vhost)
    with open(relay.log, "a", encoding="utf-8") as log:
        file = os.fstat(log.fileno())
    relay.environment["JOURNAL_STREAM"] = f"{file.st_dev}:{file.st_ino + (not is_journal)}"
    with relay:
        relay.await_log("starts")
        assert relay.logged().startswith("acemq-relay: ") == is_journal


def test_a_misspelt_variable_gets_a_warning(plain, vhost):
    nearest = {"ACEMQ_MAX_HANDLER": "ACEMQ_MAX_HANDLERS", "ACEMQ_TLS_CAFILE": "ACEMQ_TLS_CA_FILE",
               "ACMEQ_HEARTBEAT": "ACEMQ_HEARTBEAT", "acemq_url": "ACEMQ_URL", "ACEMQ_PASSWORD": "ACEMQ_PASSWORD_FILE"}
    others = {"ACEMQ_SERVICE_HOST": "x", "ACEMQ_SCHEDULER": "on", "ACEMQ_MAX_IN_FLIGHT_BYTES": "1048576"}
    done = Relay(plain, vhost, **dict.fromkeys(nearest, "s3cret"), **others).call("check")
    assert done.returncode == 0 and "s3cret" not in done.stderr
    assert dict(re.findall(r"variable (\w+) is ignored; the nearest one that exists is (\w+)", done.stderr)) == nearest
    assert "ACEMQ_MAX_IN_FLIGHT_BYTES has no unit, so it means 1024 MB" in done.stderr


def test_the_help_names_every_variable_that_is_read(plain, vhost):
    """Those that it does not name would count as misspelt."""
    folder = os.path.join(os.path.dirname(__file__), "../../managed")
    read = set()
    for name in glob.glob("**/*.c", root_dir=folder, recursive=True):
        with open(os.path.join(folder, name), encoding="utf-8") as source:
            read.update(re.findall(r'env\w*\("(ACEMQ_\w+)"', source.read()))
    assert read == set(re.findall(r"ACEMQ_\w+", Relay(plain, vhost).call("--help").stdout))
