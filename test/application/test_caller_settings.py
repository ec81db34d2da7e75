"""A caller's settings change no result."""

import json
import re

import pytest

from cluster import fetch
from consuming import WAIT, consume, publish
from unusual import SHADOW, UNUSUAL

AVRO = json.dumps({"type": "record", "name": "r", "fields": [
    {"name": "n", "type": "double", "default": 0.12345678901234}, {"name": "b", "type": "bytes", "default": "é"},
    {"name": "at", "type": {"type": "long", "logicalType": "local-timestamp-micros"}}]})

# In one transaction, in this order.  They select nothing that is random or depends on the clock.
CALLS = [
    """acemq.declare_exchange('e', 'Topic', '{"n": 0.12345678901234}'), acemq.declare_queue('new') AS b""",
    "acemq.declare_stream('s', '1 day 2 hours'), acemq.declare_pipeline('p', '{first,second}')",
    """acemq.bind('new', 'e', 'k', '{"a": 1.5}'), acemq.unbind('new', 'e'), acemq.undeclare('queue', 'p.second')""",
    "acemq.bind_exchange('p', 'e'), acemq.unbind_exchange('e', 'p')",
    "* FROM acemq.topology ORDER BY kind, name",
    """acemq.outbox_add('', 'q', '1', NULL, '{"n": 0.12345678901234}', 'a', expiration => '1 day 1 s')""",
    "acemq.outbox_add('', 'q', '2'::jsonb, message_id => 'a'), acemq.outbox_add_bytes('', 'q', 'é', NULL, NULL, 'b')",
    """acemq.outbox_add_raw('', 'q', 'é', '{"message_id": "c", "timestamp": 1700000000}')""",
    "acemq.schedule_at('2090-03-01 00:00Z', '', 'q', '1', message_id => 'd', via => 'ladder')",
    "acemq.schedule_in('1 hour', '', 'q', '1', message_id => 'e'), acemq.outbox_cancel('e')",
    """acemq.slip_start('[{"routing_key": "q"}, {"exchange": "e", "name": "s"}]', '1', message_id => 'f')""",
    "length(acemq.pipeline_start('p', '1', message_id => 'g'))",
    "message_id, body, headers, expiration, length(properties) FROM acemq.outbox ORDER BY id",
    "message_id, type, ladder_due_at FROM acemq.outbox_pending ORDER BY id",
    "message_id, acemq.outbox_mark_failed(id, 'no'), acemq.outbox_release(message_id),"
    " acemq.outbox_mark_published(id) FROM acemq.outbox_claim(1)",
    "acemq.outbox_release_all(), acemq.outbox_discard('b', 'why'), acemq.outbox_purge('1 day')",
    "acemq.idempotency_claim('k', '1 day'), acemq.idempotency_first_time('k'), acemq.idempotency_confirm('k')",
    "acemq.idempotency_confirmed('k'), acemq.idempotency_forget('k'), acemq.idempotency_purge()",
    """acemq.schema_register('s', 'json', '{}') IS NULL AS a, acemq.schema_import(70, 't', 'json', '[]') IS NULL""",
    "(acemq.schema_latest('s')).format, (acemq.schema_by_id(70)).subject, definition FROM acemq.schema_versions('s')",
    f"acemq.schema_set_compatibility('v', 'full'), acemq.schema_register('v', 'avro', $${AVRO}$$) IS NULL",
    """* FROM acemq.schema_check('v', '"int"')""",
    """(acemq.schema_register_as('j', 1, 'json-schema', '{"pattern": "^[é]+.$", "maximum": 0.25}')).format""",
    """acemq.schema_validate('j', '"éa"'), * FROM acemq.schema_check('j', '{"maximum": 0.125}', 'full')""",
    """acemq.avro_decode(acemq.avro_encode('v', '{"at": "2026-03-01T08:00:00"}'))""",
    "acemq.claim_check_get(k), acemq.claim_check_delete(k) FROM acemq.claim_check_put('é') k",
    "acemq.claim_check_decode(b), length(acemq.claim_check_key(b)) FROM acemq.claim_check_encode('é', 0) b",
    "acemq.claim_check_purge('1 day'), acemq.partition('é', 7), acemq.partitioned_routing_key('b', 'é', 7)",
    "acemq.accept(), acemq.retry('r'), acemq.reject(), acemq.park()",
    "body, type, first_seen > '2020-01-01' FROM acemq.make_message('[0.12345678901234]')",
    "m.headers, m.first_seen, s.* FROM acemq.peek('q.dlq') m, acemq.slip(m) s",
    "(acemq.queue_info('q')).consumers, * FROM acemq.replay('q.dlq', dry_run => true)",
    "acemq.grant_access('pg_monitor', 'admin'), has_table_privilege('pg_monitor', 'acemq.topology', 'SELECT')",
    "acemq.revoke_access('pg_monitor', 'admin'), has_table_privilege('pg_monitor', 'acemq.topology', 'SELECT')",
    "broker, retired FROM acemq.status",
    "DISTINCT name FROM acemq.metrics ORDER BY 1",
    '"check" FROM acemq.doctor()',
    "acemq.diagram(), acemq.version()",
    "acemq.relay_pause(), acemq.relay_resume()",
]
NOT_IN_PLAIN = "'v'|avro_decode|peek|replay"


def session_with(db, settings):
    """A new session, because PL/pgSQL compiles a function under the settings of its first call."""
    session = db.connect()
    for name, value in settings.items():
        fetch(session, "SELECT pg_catalog.set_config(%s, %s, false)", (name, value))
    session.commit()
    return session


def results(db, settings):
    """The rows of each call, rendered under the default settings."""
    session = session_with(db, settings)
    calls = [query for query in CALLS if not (db.is_plain and re.search(NOT_IN_PLAIN, query))]
    for n, query in enumerate(calls):
        fetch(session, f"DECLARE c{n} SCROLL CURSOR FOR WITH r AS MATERIALIZED (SELECT {query}) SELECT r FROM r;"
                       f"MOVE ALL c{n}; MOVE ABSOLUTE 0 c{n}")
    fetch(session, "RESET ALL")
    rows = {query: fetch(session, f"FETCH ALL c{n}") for n, query in enumerate(calls)}
    session.rollback()
    return rows


@pytest.mark.long_only
def test_functions_give_the_same_results(db):
    db.sql(SHADOW)
    db.vhost.declare("q")
    db.vhost.declare("q.dlq")
    slip = {"steps": [], "done": [{"routingKey": "q", "completedAt": "2026-03-01T08:00:00"}]}
    publish(db, 1, "q.dlq", timestamp=1700000000, headers={"acemq-routing-slip": json.dumps(slip), "bytes": b"\xff"})
    publish(db, 1, "q.dlq", timestamp=1700000000,
            headers={"x-acemq-route": "first, second", "x-acemq-route-position": 1})
    db.sql("SELECT acemq.relay_pause()")
    db.await_state("paused", timeout=WAIT)
    usual, unusual = results(db, {}), results(db, UNUSUAL)
    for query in usual:
        assert unusual[query] == usual[query] != [], query


def test_functions_that_wait_for_the_broker(db):
    db.sql(SHADOW)
    session = session_with(db, UNUSUAL)
    session.autocommit = True
    if db.is_plain:  # it cannot wait with a fixed snapshot
        fetch(session, "RESET default_transaction_isolation")
    fetch(session, "SELECT acemq.declare_queue('new'), acemq.outbox_add('', 'new', '1')")
    fetch(session, "SELECT acemq.topology_wait('60 s'), acemq.outbox_sweep('60 s')")
    assert db.vhost.count("new") == 1


@pytest.mark.extension_only("the plain install has no request() and no sagas")
def test_requests_and_sagas(db):
    db.sql(SHADOW)
    db.sql("CREATE FUNCTION step(data jsonb) RETURNS jsonb RETURN data")
    consume(db, "RETURN m.payload;", returns="jsonb", mode="serve")
    session = session_with(db, UNUSUAL)
    session.autocommit = True
    assert fetch(session, """SELECT acemq.request('', 'q', '0.12345678901234'),
                             (acemq.request_bytes('', 'q', '"é"')).payload""") == [(0.12345678901234, "é")]

    fetch(session, """SELECT acemq.saga_define('s', '[{"name": "a", "action": "step"}]')""")
    (run,) = fetch(session, "SELECT acemq.saga_start('s', '{}')")
    fetch(session, "RESET default_transaction_isolation")  # saga_wait() refuses a fixed snapshot
    assert fetch(session, "SELECT state FROM acemq.saga_wait(%s)", run) == [("complete",)]
    fetch(session, "SELECT acemq.saga_drop('s'), acemq.consumer_drop('q')")
    assert db.sql("SELECT name FROM acemq.consumers") == []
    assert fetch(session, "SELECT acemq.worker_restart()") == [(True,)]


def test_functions_for_testing(offline):
    offline.sql(SHADOW)
    session = session_with(offline, UNUSUAL)
    fetch(session, "SELECT acemq.outbox_add('', 'q', '0.12345678901234')")
    assert fetch(session, "SELECT payload FROM acemq.test_messages()") == [(0.12345678901234,)]
    assert fetch(session, "SELECT acemq.test_reset(); SELECT FROM acemq.outbox") == []


@pytest.mark.both_installs
def test_no_function_depends_on_standard_conforming_strings(offline):
    assert offline.sql(r"""
        SELECT proname, token[1]
        FROM pg_proc, regexp_matches(prosrc, $$--[^\n]*|E?'(?:[^']|'\s*')*'$$, 'g') token
        WHERE pronamespace = 'acemq'::regnamespace AND token[1] ~ $$^'.*\\$$
          AND NOT coalesce(proconfig, '{}') @> '{standard_conforming_strings=on}'""") == []


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("settings", [{}, UNUSUAL], ids=["usual", "unusual"])
def test_a_row_change_reads_the_same(db, settings):
    db.sql("""CREATE TYPE pair AS (names regclass[], n float4);
              CREATE TABLE t (days daterange, span interval, at timestamptz, times tstzrange, n float8, b bytea,
                              p pair);
              CREATE TRIGGER publish AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('', 't')""")
    db.vhost.declare("t.insert")
    session = session_with(db, settings)
    before = fetch(session, "LOAD 'plpgsql'; SHOW ALL")
    fetch(session, """INSERT INTO t VALUES ('[2026-03-01,2026-03-05)', '-1 days -2 hours', '2026-03-01 08:00Z',
                      '[2026-03-01 08:00Z,)', 0.1::float8 + 0.2, 'é', ('{t}', 1.2345678))""")
    assert fetch(session, "SHOW ALL") == before
    session.commit()
    assert json.loads(db.vhost.get("t.insert", WAIT).body)["after"] == {
        "days": "[2026-03-01,2026-03-05)", "span": "-1 days -02:00:00", "at": "2026-03-01T08:00:00+00:00",
        "times": '["2026-03-01 08:00:00+00",)', "n": 0.1 + 0.2, "b": r"\xc3a9",
        "p": {"names": ["public.t"], "n": 1.2345678}}
