"""Early releases of acemq-relay still work where they call a function that no later one needs."""

import os
import subprocess

import pytest

from checks import await_until
from cluster import bin_dir
from consuming import await_consumer, handler, publish_numbers
from history import source_of
from managed import OPERATOR, Relay, plain_database

pytestmark = [pytest.mark.plain_only("it runs acemq-relay"), pytest.mark.long_only, pytest.mark.timeout(600)]


def build(release):
    tree = source_of(release)
    subprocess.run(["make", "-s", "-j2", "-C", tree, f"PG_CONFIG={os.path.join(bin_dir(), 'pg_config')}",
                    "COPT=-O0 -g0 -w -MD", "managed/acemq-relay"], check=True)
    return str(tree / "managed/acemq-relay")


@pytest.fixture
def db(bare_cluster, broker):
    with plain_database(bare_cluster, "older_program") as db:
        db.sql(f"ALTER DATABASE {db.name} SET track_functions = 'all'")
        db.vhost = broker.vhost()
        db.vhost.declare("q")
        yield db
        broker.delete_vhost(db.vhost)


def await_calls(db, functions):
    called = "SELECT ARRAY(SELECT funcname::text FROM pg_stat_user_functions)"
    await_until(lambda: functions <= set(db.value(called)), 30, lambda: functions - set(db.value(called)))


def test_the_first_program_drops_only_what_may_be_dropped(db):
    db.sql("SELECT acemq.declare_exchange('drops', unroutable => 'drop'), acemq.declare_exchange('keeps'),"
           " acemq.outbox_add('drops', 'k', '1'), acemq.outbox_add('keeps', 'k', '2'), acemq.outbox_add('', 'q', '3')")
    with Relay(db, db.vhost, executable=build("0.3.0")) as relay:
        await_until(lambda: db.sql("SELECT exchange, attempts > 0 FROM acemq.outbox") == [("keeps", True)], 60,
                    relay.logged)
    assert [message.body for message in db.vhost.drain("q")] == [b"3"]
    await_calls(db, {"_relay_drops"})


@pytest.mark.parametrize("release, functions", [("0.5.0", {"_consume_schema", "_consume_end"}),
                                                ("0.6.0", {"_consume_met_migration"})], ids=["0.5.0", "0.6.0"])
def test_consuming_across_a_migration_and_a_failure(db, release, functions):
    db.sql("CREATE TABLE totals AS SELECT 1 AS amount; GRANT SELECT ON totals TO PUBLIC")
    body = ("DECLARE total record; BEGIN SELECT * INTO total FROM public.totals; ASSERT total.amount = 1; END;"
            "IF m.id = 'm15' THEN PERFORM no_such_column; END IF;")
    db.sql("SELECT acemq.grant_access(%s, 'consumer'), acemq.consumer_define('q', 'q', %s, %s)",
           (OPERATOR, handler(db, body), f'{{"run_as": "{OPERATOR}", "dead_letters": "table"}}'))
    with Relay(db, db.vhost, executable=build(release)):
        publish_numbers(db, range(10))
        await_consumer(db, acked=10)
        db.sql("ALTER TABLE totals ALTER amount TYPE bigint")
        publish_numbers(db, range(10, 20))
        await_consumer(db, acked=19, dead_lettered=1, state="consuming")
    assert db.sql("SELECT message_id FROM acemq.dead_letters") == [("m15",)]
    await_calls(db, functions)
