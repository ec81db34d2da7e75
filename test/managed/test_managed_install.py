"""The script of `acemq-relay sql`, and the manual's blocks for the plain SQL install."""

import psycopg2
import pytest

from checks import await_until
from cluster import fetch
from failures import error_of
from managed import OPERATOR, OWNER, plain_database, script
from manual import code_blocks

(SETTINGS,) = code_blocks("operating/managed.md", "sql", "Settings")
(MOVE,) = code_blocks("operating/install.md", "sql", "Moving from the plain SQL install to the extension")
(INDEXES,) = code_blocks("outbox/own-relay.md", "sql")


def client(database, program, *arguments, user=OWNER):
    server = database.cluster
    return server.run(program, "-h", server.sockets, "-p", str(server.port), "-U", user, "-d", database.name,
                      *arguments)


def psql(database, text, user=OWNER):
    client(database, "psql", "-Xq1", "-vON_ERROR_STOP=1", "-f", database.cluster.secret_file("in.sql", text), user=user)


@pytest.mark.quick
def test_the_script_is_closed_by_default_and_can_be_repeated(bare_cluster):
    with plain_database(bare_cluster, "fresh", install=False) as db:
        owner = db.connect(True, user=OWNER)
        fetch(owner, "CREATE SCHEMA acemq CREATE TABLE mine ()")
        assert error_of(fetch, owner, script()).pgcode == "42P06"
        psql(db, f"""DROP TABLE acemq.mine;
                     ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO {OPERATOR};
                     ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO {OPERATOR};
                     {script()} CREATE TABLE next_migration (); TABLE public.next_migration""")
        assert db.sql("SELECT name FROM acemq._grantable_objects() LEFT JOIN aclexplode(acl) ON true"
                      " WHERE kind <> 'TYPE' AND grantee IS DISTINCT FROM owner") == []
        assert db.sql("""SELECT proname FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace AND (
            obj_description(oid) IS NULL OR probin IS NOT NULL
            OR prosecdef AND 'search_path=pg_catalog, pg_temp' <> ALL (coalesce(proconfig, '{}')))""") == []
        fetch(owner, script())


def test_the_script_leaves_a_later_release_alone(plain):
    """A migration tool that has reset the database replays the scripts of all earlier releases."""
    catalogs = " UNION ALL ".join(f"SELECT oid, xmin FROM pg_{name}" for name in ("proc", "class", "rewrite"))
    settings = "SELECT name, setting FROM pg_settings WHERE name !~ '^plpgsql'"
    owner = plain.connect(user=OWNER)
    fetch(owner, "CREATE OR REPLACE VIEW acemq.installation AS SELECT text '100.0.0' AS version")
    owner.commit()
    before = set(plain.sql(catalogs))

    callers = fetch(owner, f"SET search_path = app, public; SET LOCAL client_min_messages = log; {settings}")
    assert fetch(owner, script() + settings) == callers
    owner.commit()
    (warning,) = [notice for notice in owner.notices if notice.startswith("WARNING")]
    assert "acemq 100.0.0 is installed" in warning

    file = plain.cluster.secret_file("in.sql", script() + "SELECT 'next in ' || current_schema;")
    for options in [], ["-1"], ["-vON_ERROR_STOP=1"], ["-1", "-vON_ERROR_STOP=1"]:
        output = client(plain, "psql", "-XAt", *options, "-f", file)
        assert "DO\nnext in public" in output and "ERROR" not in output
    assert set(plain.sql(catalogs)) == before


@pytest.mark.long_only
def test_the_script_needs_only_an_empty_schema_of_its_own(bare_cluster):
    with plain_database(bare_cluster, "lent", install=False) as db:
        db.sql("ALTER DATABASE lent OWNER TO postgres; REVOKE TEMPORARY ON DATABASE lent FROM PUBLIC")
        installer = db.connect(True, user=OWNER)
        for state, advice, then in [
                ("42501", f"CREATE SCHEMA acemq AUTHORIZATION {OWNER}", "ALTER SCHEMA acemq OWNER TO postgres"),
                ("42P06", f"ALTER SCHEMA acemq OWNER TO {OWNER}", "SELECT")]:
            with pytest.raises(psycopg2.Error) as error:
                fetch(installer, script())
            assert error.value.pgcode == state and advice in error.value.diag.message_hint
            db.sql(f"{advice}; {then}")
        for _ in "install", "rerun":
            fetch(installer, script())
        fetch(installer, f"SELECT acemq.grant_access('{OPERATOR}', 'operator'), acemq.outbox_add('', 'q', '1')")
        assert db.value("SELECT count(*) FROM acemq.outbox_pending") == 1


@pytest.mark.compares_installs
def test_the_script_refuses_other_encodings_and_the_extension(bare_cluster):
    for encoding, state in (("LATIN1", "0A000"), ("UTF8", "42710")):
        with bare_cluster.encoded_database("other", encoding) as cursor:
            assert error_of(fetch, cursor.connection, script()).pgcode == state


def test_the_examples(db):
    owner = db.connect(True, user=OWNER)
    db.await_state("idle", timeout=60)
    for statement in [SETTINGS, INDEXES, "SELECT acemq.declare_queue('billing'), acemq.outbox_add('', 'billing', '1')",
                      "SELECT acemq.outbox_sweep('60 s')"]:
        fetch(owner, statement)
    assert db.vhost.count("billing") == 1


@pytest.mark.long_only
def test_a_schema_only_dump_takes_messages(plain):
    with plain_database(plain.cluster, "for_tests", install=False) as copy:
        psql(copy, client(plain, "pg_dump", "--schema-only"))
        psql(copy, "SELECT acemq.outbox_add('', 'q', '1'), acemq.idempotency_claim('k')")
        psql(copy, "SELECT acemq.schema_register('s', 'f', 'd'), acemq.diagram()")
        assert copy.sql("SELECT state, pending FROM acemq.status") == [("fenced", 1)]


@pytest.mark.long_only
def test_a_schema_only_dump_loses_no_update_of_the_settings(plain):
    update = "UPDATE acemq.settings SET idempotency_retention = '30d'"
    upsert = ("INSERT INTO acemq.settings (idempotency_retention) VALUES ('30d')"
              " ON CONFLICT (only_row) DO UPDATE SET idempotency_retention = '30d'")
    kept_for = "SELECT acemq.idempotency_confirm('k'); SELECT (expires_at - recorded_at)::text FROM acemq.idempotency"

    def tables_with_rows(db):
        tables = db.sql("SELECT tablename FROM pg_tables WHERE schemaname = 'acemq'")
        return {table for (table,) in tables if db.sql(f"SELECT FROM acemq.{table}")}

    with plain_database(plain.cluster, "for_tests", install=False) as copy:
        psql(copy, client(plain, "pg_dump", "--schema-only"))
        owner = copy.connect(user=OWNER)
        with pytest.raises(psycopg2.errors.ObjectNotInPrerequisiteState) as raised:
            fetch(owner, update)
        cure = raised.value.diag.message_hint.removeprefix("First run ").rstrip(".")
        for statements in f"{cure}; {update}; {cure}", upsert, f"SELECT acemq.relay_resume(); {update}":
            owner.rollback()
            assert fetch(owner, f"SET timezone = 'UTC'; {statements}; {kept_for}") == [("30 days",)]
        owner.rollback()
        copy.sql("SELECT acemq.relay_resume()")
        assert tables_with_rows(copy) == tables_with_rows(plain) >= {"settings", "identity", "schema_registry_seq"}


@pytest.mark.long_only
@pytest.mark.compares_installs
def test_a_restore_without_privileges_is_closed_again(plain):
    public = ("SELECT count(*) > 0, (SELECT ok FROM acemq.doctor() WHERE \"check\" = 'privileges') FROM pg_proc"
              " WHERE pronamespace = 'acemq'::regnamespace AND has_function_privilege('public', oid, 'EXECUTE')")
    with plain_database(plain.cluster, "restored", install=False) as copy:
        psql(copy, client(plain, "pg_dump", "--no-owner", "--no-acl"))
        owner = copy.connect(user=OWNER)
        for repair in (script(), "SELECT acemq.relay_resume()", f"SELECT acemq.grant_access('{OPERATOR}', 'producer')"):
            owner.rollback()
            assert fetch(owner, public) == [(True, False)]
            fetch(owner, repair)
            assert fetch(owner, public) == [(False, True)]
        owner.commit()
        operator = copy.connect(True, user=OPERATOR)
        assert error_of(fetch, operator, "SELECT acemq.grant_access(user, 'admin')").pgcode == "42501"
        copy.sql("GRANT EXECUTE ON FUNCTION acemq.relay_pause TO PUBLIC")
        copy.sql(MOVE)


@pytest.mark.long_only
@pytest.mark.compares_installs
def test_moving_to_the_extension_loses_nothing(plain, cluster, vhost, relay_settings):
    psql(plain, """
        CREATE TABLE t (id int PRIMARY KEY);
        CREATE TRIGGER publish AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('e');
        CREATE TABLE s (id int PRIMARY KEY) PARTITION BY HASH (id);
        CREATE TABLE s0 PARTITION OF s FOR VALUES WITH (MODULUS 1, REMAINDER 0);
        CREATE CONSTRAINT TRIGGER publish AFTER INSERT OR UPDATE OR DELETE ON s INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION acemq.state_trigger('e', 's', 's', 'id');
        CREATE CONSTRAINT TRIGGER late AFTER DELETE ON s INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('e');
        SELECT acemq.declare_exchange('e'), acemq.declare_queue('q'), acemq.bind('q', 'e', '#'),
               acemq.outbox_add('e', 'leased', '1'), acemq.outbox_add_raw('e', 'raw', ''),
               acemq.schedule_in('1 day', 'e', 'later', '1'), acemq.outbox_add('e', 'retired', '1'),
               acemq.idempotency_confirm('done'), acemq.schema_register('s', 'f', 'd'), acemq.claim_check_put('x');
        SELECT acemq.idempotency_begin('asked', 'é'), acemq.idempotency_finish('asked', 'answer');
        UPDATE acemq.outbox SET retired_at = now() WHERE routing_key = 'retired';
        SELECT acemq.outbox_claim(1, '1 ms');
        INSERT INTO s VALUES (1), (2);
        CREATE TABLE d (id serial PRIMARY KEY);
        SELECT acemq.state_define('e', 'd', 'd', '{"d": "SELECT changed.id"}');
        INSERT INTO d DEFAULT VALUES;
        SELECT acemq.schema_set_compatibility('j', 'full'), acemq.schema_register('j', 'json-schema', 'false');
        SELECT acemq.deploy_try_begin('shop', 7); SELECT acemq.deploy_end();
        CREATE FUNCTION handle(acemq.message) RETURNS void LANGUAGE sql AS '';
        SELECT acemq.declare_queue('work'), acemq.consumer_define('c', 'work', 'handle', '{"dead_letters": "table"}');
        SELECT acemq._dead_letter_add(id, 'parked', acemq.make_message('1'), 'why', NULL, NULL, '\\x0000', '1',
                                      NULL, NULL::jsonb)
        FROM acemq.consumer WHERE name = 'c'""")
    kept = [f"SELECT t::text FROM acemq.{table} ORDER BY 1" for table in (
        "idempotency t", "schema_registry t", "schema_registry_seq t", "claim_check t", "state_view t",
        "schema_compatibility t", "schema_validator t", "validator_detail t",
        "declaration t WHERE name !~ '^acemq'", "dead_letter t", "deploy_version t", "state t WHERE id = '1'",
        "outbox t WHERE routing_key IN ('later', 'retired')")]
    with plain_database(cluster, "moved", install=False) as moved:
        for name, value in relay_settings(vhost).items():
            cluster.sql(f"ALTER DATABASE moved SET {name} = %s", (value,))
        psql(moved, client(plain, "pg_dump"))
        assert moved.status()["state"] == "fenced"
        moved.sql(MOVE)
        moved.sql("DROP SCHEMA acemq_plain CASCADE")
        psql(moved, "INSERT INTO t VALUES (1); DELETE FROM s WHERE id = 2; SELECT acemq.outbox_add('e', 'new', '1')")
        psql(moved, "TABLE acemq.status", OPERATOR)
        assert error_of(fetch, moved.connect(user=OPERATOR), "SELECT acemq.outbox_add('e', 'k', '1')").pgcode == "42501"
        assert {m.routing_key for m in vhost.drain("q", 8, 60)} == {
            "leased", "raw", "public.t.insert", "new", "s.changed", "s.deleted", "public.s.delete"}
        assert moved.sql("SELECT * FROM acemq.idempotency_begin('asked', 'é')") == [("duplicate", "answer")]
        for query in kept:
            assert moved.sql(query) == plain.sql(query) != []
        await_until(lambda: moved.sql("SELECT pending, retired FROM acemq.status") == [(1, 1)], 60)
        psql(moved, """CREATE FUNCTION handle(acemq.message) RETURNS void LANGUAGE sql AS '';
                       SELECT acemq.consumer_resume('c'), acemq.dead_letter_retry(1)""", "postgres")
        await_until(lambda: moved.value("SELECT acked FROM acemq.consumers WHERE name = 'c'") == 1, 60)
        assert moved.value("INSERT INTO d DEFAULT VALUES; SELECT lastval()") == 2
        moved.sql("SELECT acemq.consumer_resume('state:e:d:1')")
        assert [m.body[:7] for m in vhost.drain("q", 2, 60)] == [b'{"id":1', b'{"id":2']
