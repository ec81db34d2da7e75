"""Every public function and view of the previous release gives the same results after an upgrade.

The calls are made by a role with that release's grants, in the database of its dump.  Between the server's restart and
the update, when the old SQL objects meet the new library, only adding and the idempotency store must work.
"""

import re

import psycopg2
import pytest

from cluster import fetch
from consuming import publish_all
from history import PREVIOUS
from make_dump import DUMPS, client, create_roles, plain_dump, run_script
from managed import OWNER, plain_database, script
from upgraded import connect_to, received
from upgrades import offer

# Each line is a query without its SELECT, and its one value as text or its SQLSTATE.  Lines build on earlier ones.
# Other statements of its transaction may come before the query.
BOTH_INSTALLS = r"""
acemq.relay_resume() IS NOT NULL -> true
acemq.version() LIKE '%SQL%' -> true
acemq.state_add('parcels', 'parcel', 'parcels', 1) IS NULL -> true
acemq.state_purge('parcel', '0') -> 1
count(*) FROM acemq.state_diff('depots', 'depot', 'depot_sizes') -> 0
name FROM acemq.former_consumers -> archive
acemq.former_consumer_drop(id) FROM acemq.former_consumers -> true
acemq.test_reset() ->
acemq.outbox_add('e', 'k', '{"a": 1}', message_id => 'text', priority => 1, ordering_key => 'k') -> text
acemq.outbox_add('e', 'k', '{"a": 1}'::json, message_id => 'json', headers => '{"h": 1}') -> json
acemq.outbox_add('e', 'k', '{"a": 1}'::jsonb, message_id => 'jsonb', expiration => '1 h') -> jsonb
acemq.outbox_add('e', 'k', '\x00'::bytea, message_id => 'bytea') -> bytea
acemq.outbox_add_bytes('e', 'k', '\x00', message_id => 'bytes') -> bytes
acemq.outbox_add_raw('e', 'k', '\x00', '{"message_id": "raw"}') IS NOT NULL -> true
acemq.schedule_in('1 h', 'e', 'k', '1', message_id => 'in') -> in
acemq.schedule_at('2100-01-01', 'e', 'k', '1', message_id => 'at') -> at
acemq.outbox_add('e', 'k', '{') -> 22P02
count(*) FROM acemq.outbox_pending -> 8
payload FROM acemq.test_messages() WHERE id = 'json' -> {"a": 1}
count(*) FROM acemq.find_message('jsonb') -> 1
acemq.outbox_cancel('at') -> true
acemq.outbox_mark_published(id, 'me') FROM acemq.outbox_claim(1, '1 min', 'me') WHERE message_id = 'text' -> true
acemq.outbox_mark_failed(id, 'no', 'me') FROM acemq.outbox_claim(1, '1 min', 'me') WHERE message_id = 'json' -> true
message_id FROM acemq.outbox_retired -> json
acemq.outbox_release('json') -> true
acemq.outbox_mark_failed(id, 'no') FROM acemq.outbox_claim(1) WHERE message_id = 'json' -> true
acemq.outbox_release_all('other') -> 0
acemq.outbox_discard('json', 'not wanted') -> true
acemq.outbox_resend('other', now() - interval '1 min', now(), 'again') -> 22023
acemq.outbox_purge('1 day') -> 0
count(*) <= 1 FROM acemq.outbox_sent -> true
acemq.outbox_add_many('e', 'k', '{1, 2}', message_ids => '{a, b}') -> {a,b}
acemq.state_add('e', 'n', 'published', 1) > 0 -> true
acemq.state_add('e', 'n', 'published', 1) IS NULL -> true
acemq.state_add('e', 'n', 'published', 2, queue => 'q') > 0 -> true
acemq.state_purge('n', '0') -> 1
acemq.state_define('e', 'defined', 'defined', '{"defined": "SELECT changed.id"}') ->
id FROM acemq.state_diff('e', 'defined', 'defined') -> 1
acemq.state_refresh('e', 'defined') ->
acemq.state_drop('e', 'defined') ->
acemq.partition('k', 1) -> 0
acemq.partitioned_routing_key('base', 'k', 1) -> base.0
acemq.idempotency_claim('k', '1 min', 'me') -> claimed
acemq.idempotency_confirm('k', '1 h', 'me') -> true
acemq.idempotency_confirmed('k') -> true
acemq.idempotency_first_time(gen_random_uuid()) -> true
acemq.idempotency_forget('unknown') -> false
(acemq.idempotency_begin('b', 'request', '1 min', 'me')).claim -> claimed
acemq.idempotency_finish('b', 'answer', '1 h', 'me') -> true
(acemq.idempotency_begin('b', 'request')).result -> answer
acemq.idempotency_begin('b', 'another') -> AQ012
acemq.idempotency_purge() -> 0
(acemq.schema_register('s', 'avro', '"int"')).schema_version -> 1
(acemq.schema_import(100, 's', 'avro', '"long"')).schema_version -> 2
(acemq.schema_by_id(100)).definition -> "long"
(acemq.schema_latest('s')).id -> 100
count(*) FROM acemq.schema_versions('s') -> 2
(acemq.schema_register_as('stated', 3, 'avro', '"int"')).schema_version -> 3
(acemq.schema_register_as('checked', 1, 'json-schema', '{"type": "object"}')).schema_version -> 1
acemq.schema_validate('checked', '{}', 1) ->
acemq.schema_validate('checked', '[]', 1) -> 22023
(acemq.schema_register_as('json', 1, 'json-schema', 'false')).schema_version -> 1
acemq.schema_validate('json', '1') -> 22023
(acemq.schema_correct('json', 1, 'true')).schema_version -> 1
acemq.schema_validate('json', '1') ->
acemq.schema_stop_check('checked') -> false
acemq.claim_check_get(acemq.claim_check_put('\x01')) -> \x01
acemq.claim_check_decode(acemq.claim_check_encode('\x02', 0)) -> \x02
acemq.claim_check_delete(acemq.claim_check_key(acemq.claim_check_encode('\x03', 0))) -> true
acemq.claim_check_purge('0') -> 2
acemq.declare_exchange('x', unroutable => 'drop') ->
acemq.declare_exchange('y') ->
acemq.declare_queue('q', 'classic') ->
acemq.declare_stream('s', max_age => '1 day') ->
acemq.declare_pipeline('p', '{one, two}') ->
acemq.bind('q', 'x', 'k') ->
acemq.bind_exchange('y', 'x', 'k') ->
acemq.unbind('q', 'x', 'k') ->
acemq.unbind_exchange('y', 'x', 'k') ->
acemq.undeclare('exchange', 'y') -> true
kind FROM acemq.topology WHERE name = 'x' -> exchange
acemq.pipeline_start('p', '{}') IS NOT NULL -> true
acemq.slip_start('[{"name": "a", "routing_key": "q"}]', '{}', message_id => 'slip') -> slip
(acemq.slip(m)).name FROM acemq.test_messages() m WHERE id = 'slip' -> a
(acemq.make_message('{"a": 1}')).body -> \x7b2261223a20317d
num_nonnulls(acemq.accept(), acemq.retry('r'), acemq.postpone('1 s'), acemq.reject('r'), acemq.park('r')) -> 5
acemq.definitions() LIKE '%declare_exchange%' -> true
acemq.diagram() LIKE '%flowchart%' -> true
count(*) FROM acemq.status -> 1
count(*) > 5 FROM acemq.metrics -> true
count(*) > 0 FROM acemq.doctor() -> true
count(*) > 0 FROM acemq.checks -> true
count(*) >= 0 FROM acemq.queues -> true
acemq.key_id('\x00') IS NULL -> true
acemq.consumer_create('c', 'q', 'take_back', max_attempts => 2) ->
acemq.consumer_alter('c', prefetch => 7) ->
acemq.consumer_pause('c') ->
acemq.consumer_resume('c') ->
acemq.consumer_skip('c') -> 55000
acemq.consumer_defer('c', 'later') ->
prefetch FROM acemq.consumers WHERE name = 'c' -> 7
acemq.consumer_drop('c') ->
acemq.test_reset() ->
acemq.deploy_try_begin('v', 2); SELECT count(*) FROM acemq.deploy_end() -> 0
acemq.deploy_try_begin('v', 1) -> false
acemq.deploy_begin('d'); SELECT acemq.declare_queue('r'); SELECT action FROM acemq.deploy_end() -> added
acemq.consumer_define('r', 'r', 'take_back', '{"dead_letters": "table"}') ->
acemq.outbox_add('', 'r', '"damaged"', message_id => 'dead') -> dead
outcome FROM acemq.test_drain() -> dead_lettered
id FROM acemq.test_queue('r') -> dead
count(*) FROM acemq.held_messages -> 0
acemq.dead_letter_retry(id) FROM acemq.dead_letters -> true
outcome FROM acemq.test_drain() -> dead_lettered
acemq.dead_letter_check(id, '1') IS NULL FROM acemq.dead_letters -> true
acemq.dead_letter_restore(id) FROM acemq.dead_letters -> false
letters = (SELECT count(*) FROM acemq.dead_letter_ids()) FROM acemq.dead_letter_groups -> true
acemq.dead_letter_discard(id) FROM acemq.dead_letters -> true
action FROM acemq.repairs -> discarded
view_name FROM acemq.find_message_rows('dead') WHERE state = 'discarded' -> repairs
count(*) FROM acemq.outbox_body(0) -> 0
acemq.outbox_retention() IS NOT NULL -> true
acemq.declare_queue('route'); SELECT acemq.consumer_define('route', 'route', 'acemq.endpoint') ->
acemq.outbox_add('', 'route', '1', message_id => 'posted') -> posted
body::jsonb ->> 'key' FROM acemq.test_requests('route') -> route:posted
acemq.endpoint(acemq.make_message('{}')) -> 0A000
acemq.test_reply('unknown', '1') -> 42704
acemq.grant_access('had_tester', 'producer') ->
acemq.revoke_access('had_tester', 'producer') ->
acemq.test_reset() ->
"""

EXTENSION_ONLY = r"""
acemq.schema_set_compatibility('s', 'backward') ->
count(*) FROM acemq.schema_check('s', '"string"') -> 1
acemq.avro_decode(acemq.avro_encode('s', '7')) -> 7
acemq.avro_bundle('"int"', '{}') -> "int"
acemq.encrypt(NULL, '\x00') -> 22004
acemq.decrypt('\x00') -> AQ010
acemq.consumer_define('d', 's', 'note', '{"stream_offset": "first"}') ->
acemq.consumer_seek('d', 'next') ->
acemq.consumer_drop('d') ->
acemq.saga_define('g', '[{"name": "w", "wait": "go"}, {"name": "a", "action": "ship"}]') ->
acemq.saga_start('g', '{}', 'key') IS NOT NULL -> true
acemq.saga_id('g', 'key') = id FROM acemq.sagas WHERE key = 'key' -> true
acemq.saga_signal(id, 'go') IS NOT NULL FROM acemq.sagas WHERE key = 'key' -> true
acemq.saga_retry(id) FROM acemq.sagas WHERE key = 'key' -> true
acemq.saga_cancel(id) FROM acemq.sagas WHERE key = 'key' -> true
acemq.saga_wait(gen_random_uuid(), '0') -> 42704
acemq.saga_purge('1 day') -> 0
acemq.test_reset() ->
acemq.saga_drop('g') ->
acemq.queue_info('work.dlq') -> (3,0)
string_agg(id, ' ') FROM acemq.peek('work.dlq') -> 1 2 3
id FROM acemq.discard('work.dlq', '{1}') -> 1
acemq.resend('work.dlq', '2', '{}') -> true
(acemq.replay('work.dlq')).moved -> 1
acemq.request('', 'nowhere', '1') -> AQ005
acemq.request_bytes('', 'work', '\x00', timeout => '100 ms') -> AQ007
acemq.relay_pause() IS NOT NULL -> true
acemq.worker_restart() IS NOT NULL -> true
"""

# Neither can be called in a query.
PUBLISHING = [
    "CREATE TEMP TABLE published (id int); INSERT INTO published VALUES (1);"
    "CREATE TRIGGER t AFTER UPDATE ON published FOR EACH ROW"
    " EXECUTE FUNCTION acemq.state_trigger('e', 'early', 'published', 'id'); UPDATE published SET id = 1",
    "CALL acemq.state_send_all('e', 'early', 'published')"]

# The first is a trigger of the dumps.  The others wait for the worker, which itself waits for the update.
NOT_CALLED = {"outbox_trigger", "outbox_sweep", "topology_wait"}


def check(db, calls):
    db.sql("CREATE TABLE defined AS SELECT 1 AS id; ALTER TABLE defined OWNER TO had_admin")
    session = db.connect(autocommit=True, user="had_admin")
    for statement in PUBLISHING:
        fetch(session, statement)
    assert db.value("SELECT count(*) FROM acemq.outbox WHERE routing_key = 'early.changed'") == 2
    check_calls(session, calls)


def check_calls(session, calls):
    found = []
    for line in filter(None, calls.splitlines()):
        query, _, expected = line.rpartition(" ->")
        *earlier, last = f"SELECT {query}".split("; ")
        statements = [*earlier, f"SELECT array_agg(coalesce(v::text, '')) FROM ({last}) q (v)"]
        try:
            result = fetch(session, "; ".join(statements))[0][0]
        except psycopg2.Error as error:
            result = [error.pgcode] if error.pgcode == expected.strip() else error.pgerror
        if result != [expected.strip()]:
            found.append(f"{line}, but got {result}")
    assert not found, "\n".join(found)


@pytest.fixture(scope="module")
def own_cluster(server):
    offer(server, PREVIOUS)
    with server.cluster(settings={"acemq.relay": "off", "acemq.max_attempts": 1}) as cluster:
        create_roles(cluster)
        yield cluster


@pytest.mark.extension_only("the extension has every public name")
def test_everything_public_is_called(own_cluster):
    with own_cluster.database("shop", extensions=()) as db:
        db.sql("CREATE EXTENSION acemq VERSION %s", (PREVIOUS,))
        names = db.sql("SELECT proname FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace UNION"
                       " SELECT viewname FROM pg_views WHERE schemaname = 'acemq'")
    called = set(re.findall(r"acemq\.(\w+)", BOTH_INSTALLS + EXTENSION_ONLY + "".join(PUBLISHING)))
    assert {name for (name,) in names if not name.startswith("_")} - called == NOT_CALLED


@pytest.mark.parametrize("stage", ["updated", "restored"])
@pytest.mark.extension_only("it updates the extension")
def test_the_extension(own_cluster, broker, stage):
    with own_cluster.database("shop", extensions=()) as db:
        if stage != "restored":
            db.sql("CREATE EXTENSION acemq VERSION %s", (PREVIOUS,))
        run_script(db, DUMPS / f"{PREVIOUS}.sql")
        if stage == "updated":
            db.sql("ALTER EXTENSION acemq UPDATE")
        else:  # the dump has no grants on what is new
            db.sql("SELECT acemq.grant_access('had_admin', 'admin')")
        vhost = connect_to(broker, db)
        vhost.declare("work")
        vhost.declare("work.dlq")
        publish_all(db, [(n, {"message_id": str(n)}) for n in (1, 2, 3)], "work.dlq")
        check(db, BOTH_INSTALLS + EXTENSION_ONLY)


@pytest.mark.long_only
@pytest.mark.extension_only("only the extension has a library")
def test_adding_before_the_update(server, broker):
    """The application goes on between the restart and ALTER EXTENSION, and its session outlives the update."""
    offer(server, PREVIOUS)
    adding = [line for line in BOTH_INSTALLS.splitlines()
              if re.match(r"\(*acemq\.(outbox_add|schedule_|idempotency_|state_add\('e')", line)]
    with server.cluster() as cluster, cluster.database("shop", extensions=[f"acemq VERSION '{PREVIOUS}'"]) as db:
        vhost = connect_to(broker, db)
        db.await_state("needs restart", timeout=60)
        session = db.connect(autocommit=True)
        for statement in PUBLISHING:
            fetch(session, statement)
        check_calls(session, "\n".join(adding))
        add = "SELECT acemq.outbox_add('orders', 'k', '1', message_id => %s)"
        fetch(session, add, ("before",))
        assert len(adding) > 20 and vhost.count("events") == 0

        db.sql("ALTER EXTENSION acemq UPDATE")
        fetch(session, add, ("after",))
        assert list(received(vhost, 2)) == ["before", "after"]


@pytest.mark.long_only
@pytest.mark.extension_only("only the extension has a library")
def test_adding_under_an_older_release_asks_for_the_update(server, own_cluster):
    offer(server, "1.5.0")
    add = "SELECT acemq.outbox_add('orders', 'k', '1', message_id => 'a')"
    with own_cluster.database("shop", extensions=["acemq VERSION '1.5.0'"]) as db:
        session = db.connect(autocommit=True)
        with pytest.raises(psycopg2.errors.UndefinedTable, match="ALTER EXTENSION acemq UPDATE"):
            fetch(session, add)
        db.sql("ALTER EXTENSION acemq UPDATE")
        assert fetch(session, add) == [("a",)]


@pytest.mark.plain_only("it runs the plain script")
def test_the_plain_install(own_cluster):
    with plain_database(own_cluster, "shop", install=False) as db:
        client(db, "psql", "-X", "-v", "ON_ERROR_STOP=1", "-U", OWNER, "-f", plain_dump(PREVIOUS))
        db.sql("DELETE FROM acemq.relays")  # or test_reset() refuses
        own_cluster.sql(script(), dbname=db.name, user=OWNER)
        check(db, BOTH_INSTALLS)
