"""What docs/operating/managed.md says of providers, as far as stock servers can imitate them."""

import re
import subprocess

import pytest

from checks import await_until
from cluster import Cluster, Database
from consuming import WAIT, await_consumer, await_effects, call, consume, effects, publish, publish_numbers
from copies import pg_upgrade
from managed import OWNER, Relay, create_roles, script, served_database
from rabbit import Vhost


def new_shop(cluster, vhost):
    create_roles(cluster)
    cluster.sql(f"CREATE DATABASE shop OWNER {OWNER}")
    cluster.sql(script(), dbname="shop", user=OWNER)
    shop = Database(cluster, "shop")
    shop.vhost = vhost
    vhost.declare("out")
    return shop


def relay_of(shop):
    return Relay(shop, shop.vhost, "--lease=1s", PGUSER="postgres")


def add(shop, message_id):
    call(shop, "outbox_add", "", "out", "{}", message_id=message_id)


def sent(shop):
    call(shop, "outbox_sweep", "1 min")
    return [message.properties.message_id for message in shop.vhost.drain("out")]


def start_at_address_of(old, new):
    """The relay and the test then reach the new server by the settings that they have."""
    with open(f"{new.data}/postgresql.auto.conf", "a", encoding="utf-8") as settings:
        settings.write(f"port = {old.port}\nunix_socket_directories = '{old.sockets}'\n")
    new.port, new.sockets = old.port, old.sockets
    new.start()


def check_fenced_until_resumed(shop, relay):
    """The old server has handled message 1."""
    shop.close()
    publish_numbers(shop, [1, 2])
    add(shop, "after")
    relay.await_log("relay_resume")
    assert shop.status()["state"] == "fenced"
    assert (shop.vhost.count("out"), len(effects(shop))) == (0, 1)
    shop.cluster.sql("SELECT acemq.relay_resume()", dbname="shop", user=OWNER)
    assert sent(shop) == ["after"]
    assert [effect["payload"]["n"] for effect in await_effects(shop, 2)] == [1, 2]


@pytest.mark.long_only
def test_pg_upgrade_under_a_running_relay(vhost):
    with Cluster(preload=None) as old, Cluster(preload=None) as new:
        shop = new_shop(old, vhost)
        with relay_of(shop) as relay:
            consume(shop)
            publish_numbers(shop, [1])
            await_effects(shop, 1)
            old.stop()
            new.stop()
            pg_upgrade(old, new)
            start_at_address_of(old, new)
            check_fenced_until_resumed(shop, relay)


@pytest.mark.long_only
def test_a_switch_to_an_upgraded_logical_replica_of_all_tables(vhost):
    with Cluster({"wal_level": "logical"}, preload=None) as blue, Cluster(preload=None) as green:
        shop = new_shop(blue, vhost)
        with relay_of(shop):
            consume(shop)
        blue.stop()
        green.stop()
        pg_upgrade(blue, green)
        blue.start()
        green.start()
        blue.sql("CREATE PUBLICATION everything FOR ALL TABLES", dbname="shop")
        green.sql(f"CREATE SUBSCRIPTION green CONNECTION 'host={blue.sockets} port={blue.port} dbname=shop'"
                  " PUBLICATION everything WITH (copy_data = false)", dbname="shop")
        shop.close()
        with relay_of(shop) as relay:
            add(shop, "before")
            assert sent(shop) == ["before"]
            shop.sql("SELECT acemq.declare_queue('other'); UPDATE acemq.settings SET max_attempts = 7")
            call(shop, "consumer_define", "other", "other", "handle_q")
            publish_numbers(shop, [1])
            await_until(lambda: green.sql("TABLE effects", dbname="shop"), WAIT, green.log_since)
            sequences = shop.sql("SELECT format('%I.%I', schemaname, sequencename), last_value FROM pg_sequences")
            blue.stop()
            for sequence in sequences:
                green.sql("SELECT setval(%s, %s)", sequence, "shop")
            green.sql("ALTER SUBSCRIPTION green DISABLE", dbname="shop")
            green.stop()
            start_at_address_of(blue, green)
            check_fenced_until_resumed(shop, relay)


@pytest.mark.long_only
def test_a_move_of_the_structure_and_then_of_the_rows(vhost):
    """The dumps of a move by logical replication in backups.md, as the owner."""
    def copy(options):
        source, target = (f"-h {server.sockets} -p {server.port} -U {OWNER} shop" for server in (old, new))
        subprocess.run(["bash", "-o", "pipefail", "-c",
                        f"{old.bin}/pg_dump {options} {source} | {new.bin}/psql -1 -v ON_ERROR_STOP=1 {target}"],
                       check=True)

    with Cluster(preload=None) as old, Cluster(preload=None) as new:
        shop = new_shop(old, vhost)
        shop.sql(f"SET ROLE {OWNER}; UPDATE acemq.settings SET max_attempts = 7")
        create_roles(new)
        new.sql(f"CREATE DATABASE shop OWNER {OWNER}")
        with Relay(shop, vhost, "--lease=1s", PGUSER=OWNER) as relay:
            consume(shop)
            copy("--schema-only")
            publish_numbers(shop, [1])
            await_effects(shop, 1)
            call(shop, "relay_pause")
            copy("-a -n public")  # in place of the subscription
            copy("-a -n acemq")
            old.stop()
            new.stop()
            start_at_address_of(old, new)
            check_fenced_until_resumed(shop, relay)
            assert shop.sql("SELECT max_attempts FROM acemq.settings") == [(7,)]


@pytest.mark.long_only
def test_a_restore_in_place_is_not_fenced(vhost):
    with Cluster(preload=None) as server:
        shop = new_shop(server, vhost)
        with relay_of(shop):
            consume(shop)
        add(shop, "waiting")
        restored = Cluster(preload=None)
        try:
            restored.copy_of(server)
            restored.promote()
            restored.stop()
            with relay_of(shop):
                assert sent(shop) == ["waiting"]
                publish_numbers(shop, [1])
                await_consumer(shop, acked=1, in_flight=0)
                server.stop()
                start_at_address_of(server, restored)
                shop.close()
                assert sent(shop) == ["waiting"]
                publish_numbers(shop, [2])
                assert [effect["payload"]["n"] for effect in await_effects(shop, 1)] == [2]
        finally:
            restored.destroy()


@pytest.mark.long_only
def test_quorum_as_the_default_type_of_queue(bare_cluster, broker):
    vhost = Vhost(broker, "plain_quorums")
    broker.ctl("add_vhost", vhost.name, "--default-queue-type", "quorum")
    broker.ctl("set_permissions", "-p", vhost.name, "acemq", ".*", ".*", ".*")
    try:
        vhost.declare("untyped")
        with served_database(bare_cluster, "quorums", vhost) as db:
            db.sql("SELECT acemq.declare_queue('q'), acemq.declare_queue('c', 'classic')")
            call(db, "topology_wait", "1 min")
            consume(db, "IF m.payload = '0' THEN RAISE 'no'; END IF;", declare=False, max_attempts=2,
                    dead_letters="queue")
            publish(db, 0, message_id="bad")
            call(db, "schedule_in", "1 s", "", "q", "1", via="ladder")
            assert vhost.get("q.dlq", WAIT).properties.message_id == "bad"
            assert await_effects(db, 1)[0]["payload"] == 1
        listed = broker.ctl("list_queues", "-p", vhost.name, "name", "type")
        types = dict(re.findall(r"^(\S+)\t(\w+)$", listed, re.M))
        assert [types[name] for name in ("untyped", "q", "c", "q.dlq")] == ["quorum", "quorum", "classic", "classic"]
    finally:
        broker.delete_vhost(vhost)


def lacks_where(statement):
    """Subqueries do not count, and a closing parenthesis ends a statement inside WITH."""
    count = 1
    while count:
        statement, count = re.subn(r"\([^()]*\)", "", statement)
    return "WHERE" not in statement.partition(")")[0]


def test_writes_have_the_where_clause_that_safeupdate_demands(plain):
    """Except in the helpers for tests, and for catalog_state, which only the sessions of acemq-relay write."""
    writes = plain.sql(r"""
        SELECT proname, found[1]
        FROM pg_proc,
             regexp_matches(prosrc, '(?:UPDATE|DELETE FROM) acemq\.(?!catalog_state)\w+(?=[\s;])[^;]*', 'g') found
        WHERE pronamespace = 'acemq'::regnamespace AND proname !~ '^_?test_'""")
    assert len(writes) > 50
    # _change_leased() appends the clause to the statement of _count_failure().
    assert {name for name, statement in writes if lacks_where(statement)} <= {"_count_failure"}
