"""Held keys come with 3.0.0: the upgrade is quiet, and their rows outlast a dump and the move between installs."""

import json

import pytest

import managed
from cluster import fetch
from consuming import await_consumer, call, publish_all
from failures import error_of
from held_orders import ORDERED, ROWS, await_handled, await_held, fix, retry_all, send, start
from make_dump import client
from manual import code_blocks
from upgrades import upgrading

pytestmark = pytest.mark.both_installs

(MOVE,) = code_blocks("operating/install.md", "sql", "Moving from the plain SQL install to the extension")
FILE = """
    SELECT acemq.deploy_begin('shop');
    SELECT acemq.declare_queue('limited', arguments => '{"x-delivery-limit": 5}');
    SELECT acemq.consumer_define('limited', 'limited', 'handle', '{"ordered_by": "header:key"}');
    SELECT acemq.consumer_define('rows', 'rows', 'handle', '{"ordered_by": "header:key", "dead_letters": "table"}');
    SELECT acemq.consumer_define('stops', 'stops', 'handle', '{"ordered_by": "header:key", "stop_after": 3}');
    SELECT acemq.consumer_create('created', 'created', 'handle', ordered_by => 'routing_key');
    SELECT action, name FROM acemq.deploy_end()"""
OPTIONS = "SELECT name, on_error FROM acemq.consumers ORDER BY 1"


def test_an_unchanged_file_deploys_without_a_warning_and_old_dead_letters_hold_nothing(own_cluster, install):
    with upgrading(own_cluster, install, "2.1.0") as (db, connection, upgrade):
        db.sql("CREATE FUNCTION handle(jsonb) RETURNS void LANGUAGE sql AS ''")
        db.sql("SET LOCAL acemq.deploy_strict = off;" + FILE)
        db.sql(r"""SELECT acemq._dead_letter_add(id, 'dead_lettered', acemq.make_message('1'), 'why', NULL, NULL,
                                                 '\x0000', '1')
                   FROM acemq.consumer WHERE name = 'rows'""")
        fetch(connection, upgrade)
        assert {on_error for _, on_error in db.sql(OPTIONS)} == {"stop"}

        session = db.connect(True)
        assert fetch(session, FILE) == [("changed", "limited"), ("changed", "rows"), ("changed", "stops")]
        assert fetch(session, FILE) == [] and all("gets new defaults" in notice for notice in session.notices)
        assert db.sql(OPTIONS) == [("created", "stop"), ("limited", "hold"), ("rows", "hold"), ("stops", "stop")]
        assert db.sql("SELECT ordering_key, held FROM acemq.dead_letters") == [(None, None)]
        assert db.sql("""SELECT ok FROM acemq.doctor() WHERE "check" = 'held keys'""") == [(True,)]


@pytest.mark.long_only
def test_two_files_that_share_an_ordered_consumer_still_agree(own_cluster, install):
    def file(name, options=ORDERED):
        return (f"SELECT acemq.deploy_begin('{name}');"
                f"SELECT acemq.consumer_define('c', 'q', 'handle', '{json.dumps(options)}');"
                "SELECT acemq.deploy_end()")

    with upgrading(own_cluster, install, "2.1.0") as (db, connection, upgrade):
        db.sql("CREATE FUNCTION handle(jsonb) RETURNS void LANGUAGE sql AS ''")
        db.sql(file("one") + ";" + file("other"))
        fetch(connection, upgrade)
        for name in "one", "other":
            db.sql(file(name))
        assert db.sql(OPTIONS) == [("c", "hold")]
        assert "takes definitions" in str(error_of(db.sql, file("one", ORDERED | {"on_error": "stop"})))


@pytest.mark.parametrize("cure", ["consumer_skip", pytest.param("consumer_resume", marks=pytest.mark.long_only)])
def test_a_stop_outlasts_the_change_to_hold(db, cure):
    """As in the first deploy after the upgrade.  test_relay_versions.py has a stop that 2.1.0 has recorded."""
    start(db, "1a", on_error="stop")
    send(db, "1a 1b 1c")
    await_consumer(db, state="stopped", in_flight=0)
    call(db, "consumer_define", "q", "q", "handle", json.dumps(ORDERED))
    await_consumer(db, state="stopped", on_error="hold")
    fix(db)
    call(db, cure, "q")
    await_handled(db, "1b 1c" if cure == "consumer_skip" else "1a 1b 1c")
    await_held(db, "1a" if cure == "consumer_skip" else "", "")
    await_consumer(db, state="consuming", problem=None)


def send_with_object_as_key(db, messages):
    """The two installs hash such a key differently."""
    publish_all(db, [({"order": {"number": name[:-1]}}, {"message_id": name}) for name in messages.split()])


def hold_and_pause(db):
    start(db, "1a", "2a")
    send(db, "1a 1b")
    send_with_object_as_key(db, "2a 2b")
    await_held(db, "1a 2a", "1b 2b")
    call(db, "consumer_pause", "q")
    await_consumer(db, state="paused", in_flight=0)


def restore(source, target):
    dump = target.cluster.secret_file("held.sql", client(source, "pg_dump"))
    client(target, "psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-f", dump)


def go_on(db):
    """New messages wait behind the restored ones."""
    call(db, "consumer_resume", "q")
    send(db, "1c 3a")
    send_with_object_as_key(db, "2c")
    await_held(db, "1a 2a", "1b 2b 1c 2c")
    fix(db)
    retry_all(db)
    await_handled(db, "1a 1b 1c 2a 2b 2c 3a")


def test_held_rows_outlast_a_dump(db, relay_settings):
    hold_and_pause(db)
    vhost = db.vhost.broker.vhost()
    vhost.declare("q")
    with (managed.plain_database(db.cluster, "restored", install=False, kind=managed.ServedDatabase) if db.is_plain
          else db.cluster.database("restored", relay_settings(vhost), ())) as copy:
        copy.vhost = vhost
        restore(db, copy)
        assert copy.sql(ROWS) == db.sql(ROWS)
        call(copy, "relay_resume")
        go_on(copy)


@pytest.mark.long_only
@pytest.mark.compares_installs
def test_held_rows_outlast_the_move_to_the_extension(bare_cluster, cluster, broker, relay_settings):
    managed.create_roles(cluster)
    vhost = broker.vhost()
    with cluster.database("moved", relay_settings(vhost), ()) as moved:
        with managed.served_database(bare_cluster, "leaving", vhost) as plain:
            hold_and_pause(plain)
            restore(plain, moved)
            rows = plain.sql(ROWS)
        moved.vhost = vhost
        moved.sql(MOVE)
        assert moved.sql(ROWS) == rows
        moved.sql("DROP SCHEMA acemq_plain CASCADE")
        moved.sql("""CREATE FUNCTION handle(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
                         INSERT INTO effects (id, n) VALUES (m.id, nextval('calls'));
                         IF m.id IN (TABLE declined) THEN RAISE 'card declined'; END IF;
                     END $$""")
        go_on(moved)
