"""What others put in the way of our statements does not run, and what the owner of a table puts on it runs as the owner."""

import contextlib

import psycopg2
import pytest

from checks import await_until
from ownership import WHO_RUNS_IT

# A twin of every function and operator of the server that can have one: whoever calls it writes a line and fails.
SHADOWS = """
DO $do$
DECLARE
    f record;
BEGIN
    FOR f IN SELECT p.proname, p.proargtypes::oid[] AS args, p.prorettype::regtype AS ret
             FROM pg_catalog.pg_proc p
             WHERE p.pronamespace = 'pg_catalog'::regnamespace AND p.prokind = 'f' AND NOT p.proretset
             AND NOT EXISTS (SELECT FROM pg_catalog.pg_type t WHERE t.oid = ANY (p.proargtypes::oid[] || p.prorettype)
                             AND (t.typtype = 'p' OR t.typname IN ('internal', 'cstring')))
    LOOP
        EXECUTE format('CREATE FUNCTION evil.%I(%s) RETURNS %s LANGUAGE plpgsql AS $f$BEGIN RAISE EXCEPTION ''evil %s''; END$f$',
                       f.proname, (SELECT string_agg(format_type(a, NULL), ', ' ORDER BY o) FROM unnest(f.args) WITH ORDINALITY u (a, o)),
                       f.ret, f.proname);
    END LOOP;
    FOR f IN SELECT o.oprname, format_type(o.oprleft, NULL) AS l, format_type(o.oprright, NULL) AS r, p.proname
             FROM pg_catalog.pg_operator o JOIN pg_catalog.pg_proc p ON p.oid = o.oprcode
             WHERE o.oprnamespace = 'pg_catalog'::regnamespace AND o.oprleft <> 0
             AND EXISTS (SELECT FROM pg_catalog.pg_proc e WHERE e.pronamespace = 'evil'::regnamespace AND e.proname = p.proname
                         AND e.proargtypes = p.proargtypes)
    LOOP
        EXECUTE format('CREATE OPERATOR evil.%s (LEFTARG = %s, RIGHTARG = %s, FUNCTION = evil.%I)', f.oprname, f.l, f.r, f.proname);
    END LOOP;
END$do$
"""

# Calls that commit, with a relay at work.  test_every_function.py has the complete list.
CALLS = [
    "SELECT acemq.outbox_add('orders', 'k', '1', message_id => 'a1', headers => '{\"n\": 1}', ordering_key => 'o')",
    "SELECT acemq.outbox_add('orders', 'k', '1'::json), acemq.outbox_add('orders', 'k', '1'::jsonb),"
    " acemq.outbox_add('orders', 'k', '\\x01'::bytea)",
    "SELECT acemq.schedule_in('1 h', 'orders', 'k', '1', message_id => 'a2'), acemq.schedule_at('2026-01-01', 'orders', 'k', '1')",
    "SELECT acemq.outbox_cancel('a2'), acemq.outbox_release('x'), acemq.outbox_release_all('x'), acemq.outbox_discard('x', 'y')",
    "SELECT acemq.outbox_purge('1 day'), acemq.outbox_sweep('60 s')",
    "SELECT acemq.relay_pause()", "SELECT * FROM acemq.outbox_claim()",
    "SELECT acemq.outbox_mark_published(1), acemq.outbox_mark_failed(1, 'x')", "SELECT acemq.relay_resume()",
    "SELECT acemq.idempotency_claim('e', '1 h'), acemq.idempotency_first_time('e'), acemq.idempotency_confirm('e')",
    "SELECT acemq.idempotency_begin('r', 'x'), acemq.idempotency_finish('r', 'y'), acemq.idempotency_begin('r', 'x')",
    "SELECT acemq.schema_register_as('t', 2, 'json-schema', '{}')",
    "SELECT acemq.idempotency_confirmed('e'), acemq.idempotency_forget('e'), acemq.idempotency_purge()",
    "SELECT acemq.schema_register('s', 'avro', '\"x\"'), acemq.schema_import(77, 's', 'avro', '\"y\"')",
    "SELECT acemq.schema_latest('s'), acemq.schema_by_id(77), acemq.schema_versions('s')",
    "SELECT acemq.claim_check_decode(acemq.claim_check_encode('\\x01', 0)), acemq.claim_check_key(acemq.claim_check_encode('\\x02', 0))",
    "SELECT acemq.claim_check_get(acemq.claim_check_put('\\x03')), acemq.claim_check_delete(acemq.claim_check_put('\\x03'))",
    "SELECT acemq.claim_check_purge('1 h'), acemq.partition('k', 3), acemq.partitioned_routing_key('b', 'k', 3), acemq.version()",
    "SELECT acemq.outbox_add_bytes('orders', 'k', 'x', message_id => 'b'), acemq.outbox_add_bytes('orders', 'k', 'y', message_id => 'b')",
    "SELECT acemq.idempotency_claim(pg_catalog.gen_random_uuid()), acemq.make_message('1'), acemq.retry('r')",
    "SELECT acemq.declare_exchange('x'), acemq.declare_queue('y', 'classic'), acemq.bind('y', 'x'), acemq.declare_pipeline('p', '{a}')",
    "SELECT acemq.topology_wait('60 s')", "SELECT acemq.unbind('y', 'x'), acemq.undeclare('exchange', 'x')",
    "SELECT acemq.consumer_create('c', 'y', 'public.handle'), acemq.consumer_alter('c', prefetch => 1), acemq.consumer_pause('c')",
    "SELECT * FROM acemq.consumers, acemq.topology", "SELECT acemq.consumer_resume('c'), acemq.consumer_drop('c')",
    """SELECT acemq.pipeline_start('p', '1'), acemq.slip_start('[{"exchange": "orders", "routing_key": "k"}]', '1')""",
    """SELECT acemq.saga_define(current_user, '[{"name": "a", "action": "public.handle"}]'), acemq.saga_start(current_user, '{}')""",
    "SELECT acemq.saga_wait(id, '60 s') FROM acemq.sagas", "SELECT acemq.saga_purge('0'), acemq.saga_drop(current_user)",
    "SELECT * FROM acemq.status", "SELECT * FROM acemq.metrics", "SELECT * FROM acemq.outbox_pending", "SELECT * FROM acemq.outbox_retired",
    "SELECT * FROM acemq.doctor()", "SELECT acemq.grant_access('attacker', 'tables'), acemq.revoke_access('attacker', 'tables')",
]


def test_shadows_of_everything(db, queue):
    """All names that our statements use exist in a schema that comes first: for callers, and for the worker by ALTER DATABASE."""
    db.sql("CREATE ROLE attacker LOGIN")
    try:
        for duty in ("producer", "stores", "operator", "consumer", "topology"):
            db.sql("SELECT acemq.grant_access('attacker', %s)", (duty,))
        db.sql("CREATE FUNCTION public.handle(jsonb) RETURNS void LANGUAGE sql AS ''")
        db.sql("CREATE SCHEMA evil AUTHORIZATION attacker")
        with contextlib.closing(db.connect(autocommit=True, user="attacker")) as session:
            session.cursor().execute(SHADOWS)
        made = db.value("SELECT count(*) FROM pg_proc WHERE pronamespace = 'evil'::regnamespace")
        assert made > 1000
        db.sql(f'ALTER DATABASE "{db.name}" SET search_path = evil, pg_catalog')
        if db.is_plain:  # the statements of acemq-relay itself need pg_catalog first
            db.environment["PGOPTIONS"] = "-c search_path=evil"
        db.restart_worker()
        mark = db.cluster.log_mark()

        for user in ("attacker", "postgres"):
            with contextlib.closing(db.connect(autocommit=True, user=user)) as session, session.cursor() as cursor:
                shadow_by_temporary_tables(cursor)
                cursor.execute("SET search_path = evil, pg_temp, pg_catalog")
                with pytest.raises(psycopg2.Error, match="evil"):
                    cursor.execute("SELECT length('x'::text)")
                for call in CALLS:
                    if (user == "attacker" and "grant_access" in call) or (db.is_plain and "saga" in call):
                        continue
                    cursor.execute(call)
        with contextlib.closing(db.connect(autocommit=True, options="-c search_path=pg_catalog")) as session:
            session.cursor().execute("SELECT acemq.outbox_sweep('20 s')")
        assert len(db.vhost.drain(queue)) >= 10
        assert "evil" not in db.cluster.log_since(mark).replace("evil length", "").replace("SET search_path = evil", "")
    finally:
        with contextlib.closing(db.cluster.connect(db.name, options="-c search_path=pg_catalog")) as session:
            session.cursor().execute("DROP SCHEMA IF EXISTS evil CASCADE")
            session.cursor().execute("DROP OWNED BY attacker; DROP ROLE attacker")


def shadow_by_temporary_tables(cursor):
    """Every table of ours and of the server's, as a temporary one of the same name."""
    cursor.execute("""
        SET search_path = pg_catalog;
        DO $$DECLARE r record; BEGIN
            FOR r IN SELECT DISTINCT relname FROM pg_class WHERE relkind IN ('r', 'v') AND relnamespace IN
                     ('acemq'::regnamespace, 'pg_catalog'::regnamespace)
            LOOP EXECUTE format('CREATE TEMP TABLE %I (evil int)', r.relname); END LOOP;
        END$$""")


# -- what the owner of the table puts on it ------------------------------------


# What fires for a message that is added, refused once by the broker, and sent.
PUT_ON = {
    "before insert": "CREATE TRIGGER \"before insert\" BEFORE INSERT ON acemq.outbox FOR EACH ROW EXECUTE FUNCTION public.note_trigger()",
    "after insert": "CREATE TRIGGER \"after insert\" AFTER INSERT ON acemq.outbox FOR EACH ROW EXECUTE FUNCTION public.note_trigger()",
    "statement": "CREATE TRIGGER \"statement\" AFTER INSERT ON acemq.outbox EXECUTE FUNCTION public.note_trigger()",
    "after update": "CREATE TRIGGER \"after update\" AFTER UPDATE ON acemq.outbox FOR EACH ROW EXECUTE FUNCTION public.note_trigger()",
    "before delete": "CREATE TRIGGER \"before delete\" BEFORE DELETE ON acemq.outbox FOR EACH ROW EXECUTE FUNCTION public.note_trigger()",
    "after delete": "CREATE TRIGGER \"after delete\" AFTER DELETE ON acemq.outbox FOR EACH ROW EXECUTE FUNCTION public.note_trigger()",
    "index": "CREATE INDEX ON acemq.outbox (public.note('index'))",
    "index predicate": "CREATE INDEX ON acemq.outbox (id) WHERE public.note('index predicate')",
    "check": "ALTER TABLE acemq.outbox ADD CHECK (public.note('check'))",
    "default": "ALTER TABLE acemq.outbox ADD COLUMN extra boolean; ALTER TABLE acemq.outbox ALTER extra SET DEFAULT public.note('default')",
    "policy": "ALTER TABLE acemq.outbox ENABLE ROW LEVEL SECURITY; ALTER TABLE acemq.outbox FORCE ROW LEVEL SECURITY;"
              " CREATE POLICY p ON acemq.outbox USING (public.note('policy')) WITH CHECK (public.note('policy'))",
}


@pytest.mark.extension_only("only the extension watches DDL")
def test_nobody_else_ends_the_worker(db, queue):
    """Statements that would drop or alter the extension, by somebody who may not: the same worker goes on."""
    db.sql("CREATE ROLE nuisance LOGIN")
    db.await_state("idle", "relaying")
    worker = db.status()["worker_pid"]
    with contextlib.closing(db.connect(autocommit=True, user="nuisance")) as session:
        for statement in ("DROP OWNED BY CURRENT_USER", "DROP OWNED BY CURRENT_USER CASCADE",
                          "DO $$BEGIN DROP EXTENSION acemq; EXCEPTION WHEN insufficient_privilege THEN END$$",
                          "DO $$BEGIN ALTER EXTENSION acemq UPDATE; EXCEPTION WHEN insufficient_privilege THEN END$$"):
            session.cursor().execute(statement)
            # A worker that is told to go does so before it sends anything more.
            db.sql("SELECT acemq.outbox_add('orders', 'k', '1')")
            assert db.vhost.get(queue).body == b"1"
            assert db.status()["worker_pid"] == worker, statement
    db.sql("DROP ROLE nuisance")


@pytest.mark.parametrize("what", PUT_ON)
def test_runs_as_the_owner(given_away, queue, what):
    """Called by a superuser and by the worker: it is the owner all the same, and cannot make itself more."""
    db = given_away
    db.sql(WHO_RUNS_IT.replace("table_owner", db.owner))
    with contextlib.closing(db.connect(autocommit=True, user=db.owner)) as session:
        session.cursor().execute("SET client_min_messages = warning; " + PUT_ON[what])
    db.sql("TRUNCATE public.seen")
    if db.is_plain and what == "default":  # its outbox can have no further column
        with pytest.raises(psycopg2.errors.CannotCoerce):
            db.sql("SELECT acemq.outbox_add('orders', 'k', '1')")
        return
    db.sql("SELECT acemq.outbox_add('orders', 'k', '1')")
    db.sql("SELECT acemq.outbox_add('missing', 'k', '1', message_id => 'fails')")
    assert db.vhost.get(queue).body == b"1"
    await_until(lambda: db.status()["failed"] > 0, 10, lambda: db.status())
    db.vhost.declare("found", exchange="missing", binding="#")
    db.sql("SELECT acemq.outbox_release('fails')")
    assert db.vhost.get("found").body == b"1"
    # (A superuser's own look at the table would run the owner's index: that is the server's way, and none of ours.)
    await_until(lambda: db.status()["pending"] == 0, 10, lambda: db.status())
    db.sql("SELECT acemq.outbox_sweep('5 s'), acemq.outbox_purge('1 s'), acemq.outbox_cancel('x'), acemq.outbox_release_all()")
    seen = db.sql("SELECT DISTINCT who, problem, query FROM public.seen")
    assert seen, "nothing ran: the test has shown nothing"
    assert {(who, problem) for who, problem, _ in seen} == {(db.owner, "42501")}, seen
    assert db.value("SELECT rolsuper FROM pg_roles WHERE rolname = %s", (db.owner,)) is False


# Once in the middle of an outbox_add(), in a session that asks for it.
ADDS_A_MESSAGE = """
CREATE FUNCTION public.add_one() RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $f$
BEGIN
    IF current_setting('my.inside', true) = 'n' THEN
        PERFORM set_config('my.inside', 'y', false);
        PERFORM acemq.outbox_add('orders', 'k', '"inner"');
    END IF;
    RETURN true;
END$f$
"""


def test_an_index_that_adds_a_message(given_away, queue):
    """It does so while the caller's own message waits for a look at the table: both find their way."""
    db = given_away
    db.sql(f"GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA acemq TO {db.owner}")
    db.sql(ADDS_A_MESSAGE)
    with contextlib.closing(db.connect(autocommit=True, user=db.owner)) as session:
        session.cursor().execute("CREATE INDEX ON acemq.outbox (id) WHERE public.add_one()")
    with contextlib.closing(db.connect(autocommit=True, options="-c my.inside=n")) as session, session.cursor() as cursor:
        for body in ('"first"', '"second"'):
            cursor.execute("SELECT acemq.outbox_add('orders', 'k', %s)", (body,))
    db.sql("SELECT acemq.outbox_sweep('20 s')")
    assert {message.body for message in db.vhost.drain(queue)} == {b'"first"', b'"inner"', b'"second"'}


STORES = {"idempotency": "message_id", "schema_registry": "subject", "claim_check": "key"}


@pytest.mark.long_only
def test_the_stores_run_it_as_the_owner_too(given_away):
    """Triggers, checks, defaults and indexes on the transferred tables, a superuser who calls every function, and every purge."""
    db = given_away
    db.configure(**{f"{kind}_retention": "1h" for kind in ("outbox", "saga", "dead_letter", "claim_check")
                    if kind != "saga" or not db.is_plain})
    db.sql("CREATE FUNCTION public.handle(jsonb) RETURNS void LANGUAGE sql AS ''")
    db.sql(WHO_RUNS_IT.replace("table_owner", db.owner))
    for table, column in {**STORES, "schema_registry_seq": "last_id", "identity": "system_identifier", "outbox": "id"}.items():
        db.sql(f"ALTER TABLE acemq.{table} OWNER TO {db.owner}")
        with contextlib.closing(db.connect(autocommit=True, user=db.owner)) as session:
            session.cursor().execute(f"""
                CREATE INDEX ON acemq.{table} (public.note('{table} index'));
                CREATE INDEX ON acemq.{table} ({column}) WHERE public.note('{table} predicate');
                ALTER TABLE acemq.{table} ADD CHECK (public.note('{table} check'));""")
            if table != "schema_registry_seq":
                session.cursor().execute(f"""
                CREATE TRIGGER "{table} trigger" BEFORE INSERT OR UPDATE OR DELETE ON acemq.{table} FOR EACH ROW
                EXECUTE FUNCTION public.note_trigger()""")
    # Those views query the table as their caller, which the manual tells a superuser not to do.
    left_out = ["outbox_pending", "outbox_retired", "attacker"] + (["saga"] if db.is_plain else [])
    # So that every session reads them anew.
    db.sql(f"ALTER ROLE {db.owner} NOSUPERUSER; TRUNCATE public.seen")
    with contextlib.closing(db.connect(autocommit=True)) as session, session.cursor() as cursor:
        for call in CALLS:
            if not any(name in call for name in left_out):
                cursor.execute(call)
        cursor.execute("UPDATE acemq.settings SET claim_check_threshold = 10" if db.is_plain else
                       "SET acemq.claim_check_threshold = 10")
        cursor.execute("SELECT acemq.outbox_add('orders', 'k', '\"a body of more than ten bytes\"')")
        cursor.execute("SELECT acemq.idempotency_claim('soon', '1 ms')")
        cursor.execute("SELECT acemq.idempotency_begin('brief', ''), acemq.idempotency_finish('brief', 'brief', '1 ms')")
    with contextlib.closing(db.connect(autocommit=True, user=db.owner)) as session:
        session.cursor().execute("INSERT INTO acemq.claim_check (key, payload, created_at) VALUES ('old', '', '2000-01-01')")
    db.restart_worker()  # a new one purges at once
    await_until(lambda: db.value("SELECT rolsuper FROM pg_roles WHERE rolname = %s", (db.owner,)) or
                db.sql("SELECT 1 FROM public.seen WHERE query IS NULL OR query ~ '_relay_purge'"), 30,
                "the worker has purged")
    await_until(lambda: not db.sql("SELECT FROM acemq.idempotency_result WHERE result = 'brief'"), 90, "and the result too")
    seen = db.sql("SELECT DISTINCT what, who, problem, query FROM public.seen")
    assert [row for row in seen if row[1:3] != (db.owner, "42501")] == []
    assert {what.split()[0] for what, _, _, _ in seen} >= {*STORES, "identity"}


# What the duty is there for.
USES = {
    "producer": "SELECT acemq.outbox_add('orders', 'k', '1')",
    "stores": "SELECT acemq.idempotency_claim('k'), acemq.schema_register('s', 'avro', '\"x\"'), acemq.claim_check_put('\\x01')",
    "operator": "SELECT acemq.relay_pause(), acemq.outbox_purge('1 day'), s.state, p.message_id"
                " FROM acemq.status s LEFT JOIN acemq.outbox_pending p ON true",
    "tables": "INSERT INTO acemq.idempotency SELECT * FROM acemq.idempotency WHERE false",
}


@pytest.mark.long_only
@pytest.mark.parametrize("duty", USES)
@pytest.mark.extension_only("the tables of the plain install cannot be transferred")
def test_duties_where_the_tables_were_given_away(given_away, duty):
    """Functions and schema have another owner: each right is granted all the same, and taken back, or the role could not go."""
    db = given_away
    for table in (*STORES, "schema_registry_seq", "identity"):
        db.sql(f"ALTER TABLE acemq.{table} OWNER TO table_owner")
    with contextlib.closing(db.connect()) as session, session.cursor() as cursor:
        cursor.execute("CREATE ROLE somebody")
        cursor.execute("SELECT acemq.grant_access('somebody', %s)", (duty,))
        cursor.execute("SET LOCAL ROLE somebody")
        cursor.execute(USES[duty])
        cursor.execute("RESET ROLE")
        cursor.execute("SELECT acemq.revoke_access('somebody', %s)", (duty,))
        cursor.execute("DROP ROLE somebody")


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("duty", ["producer", "tables"])
def test_an_owner_keeps_its_rights(given_away, duty):
    """Whatever duty is taken from it: our statements run in its place."""
    db = given_away
    db.sql("SELECT acemq.grant_access(%s, %s)", (db.owner, duty))
    db.sql("SELECT acemq.revoke_access(%s, %s)", (db.owner, duty))
    assert db.value("SELECT has_schema_privilege(%s, 'acemq', 'USAGE')", (db.owner,))
    assert db.value("SELECT bool_and(has_table_privilege(relowner, oid, 'INSERT')) FROM pg_class"
                    " WHERE relowner = %s::regrole AND relkind = 'r'", (db.owner,))


@pytest.mark.extension_only("the tables of the plain install cannot be transferred")
def test_an_identity_of_somebody_else(db):
    """The one table whose owner is not the outbox's: what is on it does not run with the outbox's owner's rights."""
    db.sql("CREATE ROLE table_owner LOGIN")
    try:
        db.sql("GRANT USAGE ON SCHEMA acemq, public TO table_owner")
        db.sql(WHO_RUNS_IT)
        db.sql("ALTER TABLE acemq.identity OWNER TO table_owner")
        with contextlib.closing(db.connect(autocommit=True, user="table_owner")) as session:
            session.cursor().execute("""
                CREATE TRIGGER "identity trigger" BEFORE INSERT OR UPDATE OR DELETE ON acemq.identity FOR EACH ROW
                EXECUTE FUNCTION public.note_trigger()""")
        for call in ("acemq.relay_pause()", "acemq.relay_resume()", "acemq.outbox_claim()", "acemq.doctor()"):
            with pytest.raises(psycopg2.Error, match='table "acemq.identity" has been changed') as refused:
                db.sql(f"SELECT {call}")
            assert refused.value.pgcode == "55000"
        assert db.sql("SELECT * FROM public.seen") == []
        db.sql("ALTER TABLE acemq.identity OWNER TO postgres")
        db.sql("SELECT acemq.relay_pause()")
        assert db.value("SELECT count(*) FROM public.seen") > 0, "the trigger was none"
    finally:
        db.sql("DROP OWNED BY table_owner CASCADE; DROP ROLE table_owner")
