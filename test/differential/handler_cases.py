"""What the differential test generates: the steps of a handler, the form of its function, and the set-up of its role.

A message's payload lists the steps for each attempt.  Every handler first records what it finds in its session, so
whatever an earlier message has left there shows as a difference, in any order of the messages.
"""

import dataclasses
import itertools
import json

from unusual import CONFORMING

GROUP = "twin_app"  # may use the schema app, which is closed to everybody else, the owner of a plain install included
OTHER = "twin_other"  # a role that every handler may switch to


@dataclasses.dataclass(frozen=True)
class Step:
    """PL/pgSQL that knows `id`, the message's.  `ends` is what becomes of a message that does only this."""

    code: str
    ends: str = "accepted"  # or a SQLSTATE, or the kind of an ack
    alone: bool = False  # its result would depend on the other messages of a batch
    slow: bool = False  # it takes a whole timeout, so it gets a consumer with a short one


def fails(sqlstate):
    return Step(f"RAISE SQLSTATE '{sqlstate}' USING MESSAGE = 'on purpose'", sqlstate)


def once(code):
    return Step(f"IF nextval('app.calls_' || id) = 1 THEN {code}; END IF")


# Each has a value for handlers to set, and another for the set-up of a role.
SETTINGS = {
    "app.tenant": ("acme", "globex"), "search_path": ("", "app, public"), "timezone": ("Asia/Tokyo", "America/Lima"),
    "datestyle": ("German", "SQL, DMY"), "intervalstyle": ("iso_8601", "sql_standard"), "work_mem": ("77kB", "5MB"),
    "extra_float_digits": ("-5", "-3"), "bytea_output": ("escape", "escape"), "array_nulls": ("off", "off"),
    "standard_conforming_strings": (CONFORMING, CONFORMING), "quote_all_identifiers": ("on", "on"),
    "transform_null_equals": ("on", "on"), "row_security": ("off", "off"), "lock_timeout": ("1ms", "20s"),
    "client_min_messages": ("error", "debug1"), "plan_cache_mode": ("force_custom_plan", "force_generic_plan"),
    "default_transaction_isolation": ("serializable", "repeatable read"), "check_function_bodies": ("off", "off"),
    "default_transaction_read_only": ("on", "off"), "default_transaction_deferrable": ("on", "on"),
    "idle_in_transaction_session_timeout": ("1h", "50s"), "idle_session_timeout": ("1ms", "1h"),
    "plpgsql.extra_errors": ("all", "too_many_rows"), "acemq.origin": ("here", "there"),
}

SEND = "PERFORM acemq.outbox_add('', split_part(id, '_', 1) || '.out', jsonb_build_object('id', id))"
TWICE = "INSERT INTO {0} VALUES (id, 1); INSERT INTO {0} VALUES (id, 2)"
CHILD_FIRST = "INSERT INTO app.children VALUES (id); INSERT INTO app.parents VALUES (id) ON CONFLICT DO NOTHING"
FOR_A_MOMENT = TWICE + "; DELETE FROM {0} WHERE key = id AND n = 2"

STEPS = {
    "nothing": Step("NULL"),

    # Settings
    **{f"{command} {name}": Step(f"{command} {name} = '{value}'")
       for name, (value, _) in SETTINGS.items() for command in ("SET", "SET LOCAL")},
    "set_config": Step("PERFORM set_config('app.region', id, false)"),
    "set_config, local": Step("PERFORM set_config('app.region', id, true)"),
    "set_config in a helper": Step("PERFORM app.remember('user', id)"),
    "set_config of a computed name": Step("PERFORM set_config(reverse('neddih.ppa'), id, true)"),
    "SET client_encoding": Step("SET client_encoding = LATIN1"),
    "SET application_name": Step("SET application_name = mine"),
    "SET statement_timeout": Step("SET statement_timeout = 1"),
    "SET synchronous_commit": Step("SET LOCAL synchronous_commit = on"),
    "RESET ALL": Step("RESET ALL"),
    "RESET ALL, then send": Step("RESET ALL; " + SEND),
    "SET ROLE": Step(f"SET ROLE {OTHER}"),
    "SET LOCAL ROLE": Step(f"SET LOCAL ROLE {OTHER}"),
    "SET ROLE to one without privileges": Step("SET LOCAL ROLE twin_nobody"),
    "RESET ROLE": Step("RESET ROLE"),
    "RESET SESSION AUTHORIZATION": Step("RESET SESSION AUTHORIZATION"),

    # The transaction
    "READ ONLY": Step("SET TRANSACTION READ ONLY"),
    "READ ONLY, then write": Step("SET TRANSACTION READ ONLY; INSERT INTO app.deferred VALUES (id, 0)", "25006"),
    "READ ONLY after a temporary table": Step("CREATE TEMP TABLE before_read_only (); SET TRANSACTION READ ONLY"),
    "SESSION CHARACTERISTICS": Step("SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY"),
    "ISOLATION LEVEL": Step("SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED", "25001"),
    "COMMIT": Step("COMMIT", "2D000"),
    "VACUUM": Step("VACUUM app.deferred", "25001"),
    "subtransactions": Step("FOR i IN 1..70 LOOP BEGIN INSERT INTO app.deferred VALUES (id || random(), 1 / (i % 9));"
                            " EXCEPTION WHEN division_by_zero THEN END; END LOOP"),
    "a transaction of its own": Step("ASSERT NOT EXISTS (SELECT FROM app.effects e WHERE e.id <> $1 AND e.at = now()"
                                     " AND e.xact = pg_current_xact_id())", alone=True),
    "SET CONSTRAINTS DEFERRED": Step("SET CONSTRAINTS ALL DEFERRED", alone=True),
    "SET CONSTRAINTS IMMEDIATE": Step("SET CONSTRAINTS ALL IMMEDIATE", alone=True),
    "deferred constraint, for a moment": Step(FOR_A_MOMENT.format("app.deferred"), alone=True),
    "deferrable constraint, for a moment": Step(FOR_A_MOMENT.format("app.deferrable"), "23505", alone=True),
    "deferred constraint, violated": Step(TWICE.format("app.deferred"), "23505"),
    "deferred constraint of its own table": Step(
        "CREATE TEMP TABLE own (key text UNIQUE INITIALLY DEFERRED, n int); " + FOR_A_MOMENT.format("own"), alone=True),
    "deferred trigger that sends": Step(f"INSERT INTO app.at_commit VALUES (id, $x${SEND}$x$)"),
    "deferred trigger that fails": Step("INSERT INTO app.at_commit VALUES (id, 'PERFORM 1 / 0')", "22012"),
    "deferred trigger that adds a child first": Step(
        f"INSERT INTO app.at_commit VALUES (id, '{CHILD_FIRST}')", alone=True),
    "deferred trigger that defers the key, and adds a child first": Step(
        f"INSERT INTO app.at_commit VALUES (id, 'SET CONSTRAINTS app.has_parent DEFERRED; {CHILD_FIRST}')", alone=True),
    "deferred trigger that defers the key, and adds an orphan": Step(
        "INSERT INTO app.at_commit VALUES (id, 'SET CONSTRAINTS app.has_parent DEFERRED;"
        " INSERT INTO app.children VALUES (id)')", "23503", alone=True),
    "deferred trigger that sets": Step("INSERT INTO app.at_commit VALUES (id, 'SET app.tenant = late')"),
    "deferred trigger that reads a setting": Step(
        "SET LOCAL app.region = north;"
        "INSERT INTO app.at_commit VALUES (id, $x$ASSERT current_setting('app.region') = 'north'$x$)", alone=True),

    # Objects of the session
    "temporary table": Step("CREATE TEMP TABLE kept (n serial PRIMARY KEY, t text); INSERT INTO kept (t) VALUES (id)"),
    "temporary table, ON COMMIT DROP": Step("CREATE TEMP TABLE work ON COMMIT DROP AS SELECT id"),
    "temporary table, ON COMMIT DELETE ROWS": Step(
        "CREATE TEMP TABLE IF NOT EXISTS emptied (t text) ON COMMIT DELETE ROWS; INSERT INTO emptied VALUES (id);"
        "ASSERT NOT EXISTS (SELECT FROM emptied WHERE t <> id)"),
    "temporary table of another role": Step("PERFORM app.temporary_table_as_definer()"),
    "temporary table with an open cursor": Step(
        "CREATE TEMP TABLE scanned AS SELECT id; EXECUTE 'DECLARE c_scan CURSOR FOR TABLE scanned'"),
    "temporary view, sequence, type and function": Step(
        "CREATE TEMP SEQUENCE s; CREATE TYPE pg_temp.e AS ENUM ('a'); CREATE DOMAIN pg_temp.d AS int;"
        "CREATE TYPE pg_temp.c AS (e pg_temp.e); CREATE FUNCTION pg_temp.f(pg_temp.c) RETURNS int RETURN 1;"
        "CREATE TEMP VIEW v AS SELECT pg_temp.f(NULL), nextval('s')"),
    "DISCARD TEMP": Step("DISCARD TEMP"),
    "DISCARD PLANS": Step("DISCARD PLANS"),
    "PREPARE": Step("EXECUTE 'PREPARE mine AS SELECT 1'"),
    "PREPARE, then fail": Step("EXECUTE 'PREPARE failed AS SELECT 1'; PERFORM 1 / 0", "22012"),
    "DEALLOCATE ALL": Step("DEALLOCATE ALL"),
    "cursor": Step("DECLARE c refcursor := 'c_open'; BEGIN OPEN c FOR SELECT 1; END"),
    "cursor WITH HOLD": Step("EXECUTE 'DECLARE c_held CURSOR WITH HOLD FOR SELECT 1'"),
    "cursor WITH HOLD that fails at the commit": Step(
        "EXECUTE 'DECLARE c_late CURSOR WITH HOLD FOR SELECT 1 / (random() * 0)::int'", "22012"),
    "advisory lock": Step("PERFORM pg_advisory_lock_shared(1), pg_advisory_lock_shared(1),"
                          " pg_advisory_lock_shared(-2, -3)"),
    "advisory lock, then fail": Step("PERFORM pg_advisory_lock_shared(-4); PERFORM 1 / 0", "22012"),
    "advisory lock of the transaction": Step("PERFORM pg_advisory_xact_lock_shared(5)"),
    "LOCK TABLE": Step("LOCK app.locked IN SHARE MODE"),
    "nextval()": Step("PERFORM nextval('app.numbers')"),
    "nextval, then fail": Step("PERFORM nextval('app.numbers'); PERFORM 1 / 0", "22012"),
    "LISTEN": Step("LISTEN news", "0A000"),
    "NOTIFY": Step("NOTIFY news"),
    "large object": Step("PERFORM lowrite(lo_open(lo_create(0), 131072), 'x')"),
    "notices": Step("RAISE NOTICE 'é€'; RAISE INFO 'i'; RAISE WARNING 'w'"),
    "send": Step(SEND),

    # Ways of failing
    **{f"SQLSTATE {code}": fails(code) for code in (
        "P0001 AQ100 AQ010 01000 02000 08006 08P01 0A000 22P02 23505 25006 25P02 26000 28000 3F000 40000 40003 42501 "
        "42725 42804 42883 42P01 53200 53300 54000 55000 57014 57P01 57P03 58030 XX000 ZZ999").split()},
    **{f"SQLSTATE {code}, once": once(fails(code).code) for code in ("40001", "40P01", "55P03", "53100")},
    **{f"SQLSTATE {code}": dataclasses.replace(fails(code), slow=True) for code in ("40001", "55P03")},
    "ASSERT": Step("ASSERT false", "P0004"),
    "missing function": Step("PERFORM app.missing()", "42883"),
    "missing privilege": Step("PERFORM FROM app.secret", "42501"),
    "endless recursion": Step("PERFORM app.recurse()", "54001"),
    "long error": Step("RAISE '%', repeat('é€', 1000)", "P0001"),
    "empty error": Step("RAISE ''", "P0001"),
    "error in another encoding": Step("SET client_encoding = LATIN1; RAISE 'é€'", "P0001"),
    "error that names a type": Step("RAISE 'typed' USING DATATYPE = 'acemq.ack', COLUMN = 'park'", "P0001"),
    "bad call of acemq": Step("PERFORM acemq.outbox_add('', NULL, '1')", "22004"),
    "send, then fail": Step(SEND + "; PERFORM 1 / 0", "22012"),
    "cancel": Step("PERFORM pg_cancel_backend(pg_backend_pid()), pg_sleep(60)", "57014"),
    "end of the backend, once": once("PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60)"),
    "timeout": Step("PERFORM pg_sleep(60)", "57014", slow=True),
    "timeout that it turns off": Step("SET statement_timeout = 0; PERFORM pg_sleep(60)", "57014", slow=True),
    "timeout in a deferred trigger": Step("INSERT INTO app.at_commit VALUES (id, 'PERFORM pg_sleep(60)')", "57014",
                                          slow=True),

    # Verdicts
    "accept()": Step("RETURN acemq.accept()"),
    **{f"{kind}()": Step(f"RETURN acemq.{kind}(E'a \"reason\", (with) \\\\ é')", kind)
       for kind in ("retry", "reject", "park")},
    "reject() without a reason": Step("RETURN ROW('reject'::text, NULL::text)", "reject"),
    "reject() with a violation pending": Step(TWICE.format("app.deferred") + "; RETURN acemq.reject('no')", "reject",
                                              alone=True),
    "postpone(), once": once("RETURN acemq.postpone('1 ms')"),
    "ack without a kind": Step("RETURN ROW(NULL::text, 'why'::text)"),
    "ack of an unknown kind": Step("RETURN ROW('maybe'::text, 'why'::text)", "22023"),
    "ack with a bad delay": Step("RETURN ROW('postpone'::text, 'soon'::text)", "22023"),
}

WATCHED = [*SETTINGS, "app.region", "context.user", "transaction_isolation", "transaction_read_only",
           "transaction_deferrable"]

SCHEMA = f"""
CREATE SCHEMA app;
CREATE TABLE app.effects (id text, attempt int, state jsonb, at timestamptz DEFAULT now(),
                          xact xid8 DEFAULT pg_current_xact_id());
CREATE TABLE app.received (id text, queue text, message jsonb);
CREATE TABLE app.deferred (key text UNIQUE INITIALLY DEFERRED, n int);
CREATE TABLE app.deferrable (key text UNIQUE DEFERRABLE, n int);
CREATE TABLE app.at_commit (id text, code text);
CREATE TABLE app.parents (id text PRIMARY KEY);
CREATE TABLE app.children (parent text CONSTRAINT has_parent REFERENCES app.parents INITIALLY DEFERRED);
CREATE TABLE app.locked ();
CREATE SEQUENCE app.numbers;
GRANT USAGE ON SCHEMA app TO {GROUP};
GRANT ALL ON ALL TABLES IN SCHEMA app TO {GROUP};
GRANT ALL ON ALL SEQUENCES IN SCHEMA app TO {GROUP};
CREATE TABLE app.secret ();
ALTER DEFAULT PRIVILEGES IN SCHEMA app GRANT ALL ON TABLES TO {GROUP};
ALTER DEFAULT PRIVILEGES IN SCHEMA app GRANT ALL ON SEQUENCES TO {GROUP};

CREATE FUNCTION app.run_late() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    EXECUTE format('DO %L', format('DECLARE id text := %L; BEGIN %s; END', NEW.id, NEW.code));
    RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER late AFTER INSERT ON app.at_commit INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION app.run_late();
CREATE FUNCTION app.tenant() RETURNS text RETURN current_setting('app.tenant');
CREATE FUNCTION app.recurse() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN app.recurse(); END';
CREATE FUNCTION app.remember(key text, value text) RETURNS text RETURN set_config('context.' || key, value, true);
CREATE FUNCTION app.temporary_table_as_definer() RETURNS void LANGUAGE plpgsql SECURITY DEFINER
    AS 'BEGIN CREATE TEMP TABLE definers (n int) ON COMMIT DROP; END';

-- The names come from a table, so that acemq does not learn them from this function.
CREATE TABLE app.watched AS SELECT unnest(ARRAY{[*WATCHED, "app.hidden"]}) AS name;
CREATE FUNCTION app.session_state() RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    has_currval boolean := true;
BEGIN
    BEGIN
        PERFORM currval('app.numbers');
    EXCEPTION WHEN object_not_in_prerequisite_state THEN
        has_currval := false;
    END;
    RETURN (SELECT jsonb_object_agg(name, nullif(current_setting(name, true), '')) FROM app.watched)
        || jsonb_build_object(
        'current_user', current_user, 'session_user', session_user, 'currval', has_currval,
        'temporary objects', EXISTS (
            SELECT FROM pg_depend WHERE refclassid = 'pg_namespace'::regclass AND refobjid = pg_my_temp_schema()
              AND pg_describe_object(classid, objid, 0) !~ 'acemq|@@@'),
        'prepared statements', EXISTS (SELECT FROM pg_prepared_statements WHERE from_sql AND name NOT LIKE 'acemq%'),
        'cursors', EXISTS (SELECT FROM pg_cursors WHERE starts_with(name, 'c_')),
        'channels', EXISTS (SELECT FROM pg_listening_channels()),
        'locks of the session', coalesce(bool_or(locktype = 'advisory' AND objid <> 5), false),
        'locks of the transaction', coalesce(bool_or(objid = 5 OR relation = 'app.locked'::regclass), false))
        FROM pg_locks WHERE pid = pg_backend_pid() AND mode = 'ShareLock';
END $$;

-- A handler that takes no acemq.message does not know the attempt, and does the same in each.
CREATE FUNCTION app.act(payloads jsonb[], attempts int[]) RETURNS acemq.ack LANGUAGE plpgsql AS $$
DECLARE
    step record;
    ack acemq.ack;
BEGIN
    INSERT INTO app.effects SELECT payload ->> 'id', attempt, state
    FROM app.session_state() state, unnest(payloads, attempts) AS m (payload, attempt);
    FOR step IN SELECT payload ->> 'id' AS id, name FROM unnest(payloads, attempts) AS m (payload, attempt),
                       jsonb_array_elements_text(payload -> 'plan' -> coalesce(attempt - 1, 0)) name LOOP
        EXECUTE format('SELECT * FROM app.%I($1)', step.name) INTO ack USING step.id;
        EXIT WHEN ack.kind IS NOT NULL AND cardinality(payloads) = 1;
    END LOOP;
    RETURN ack;
END $$;

-- For what handlers send, their replies, and dead letters in queues.
CREATE FUNCTION app.receive(m acemq.message) RETURNS void LANGUAGE sql AS $$
    INSERT INTO app.received VALUES (coalesce(m.payload ->> 'id', m.correlation_id), m.queue, jsonb_build_object(
        'payload', m.payload - 'plan', 'attempt', m.attempt, 'error', m.error, 'code', m.headers -> 'acemq-error-code',
        'reply error', m.headers -> 'acemq-error', 'cause', rtrim(m.causation_id, '+'),
        'correlation', CASE WHEN m.correlation_id <> m.id THEN m.correlation_id END))
$$;
""" + "".join(f"""CREATE FUNCTION app."{name}"(id text) RETURNS acemq.ack LANGUAGE plpgsql
                  AS $step$ BEGIN {step.code}; RETURN NULL; END $step$;\n""" for name, step in STEPS.items())

# ---- the handler's function ----

ARGUMENTS = {
    "acemq.message": "ARRAY[($1).payload], ARRAY[($1).attempt]",
    "jsonb": "ARRAY[$1], NULL",
    "bytea": "ARRAY[convert_from($1, 'UTF8')::jsonb], NULL",
    "acemq.message[]": "ARRAY(SELECT payload FROM unnest($1)), ARRAY(SELECT attempt FROM unnest($1))",
    "jsonb[]": "$1, NULL",
}
LANGUAGES = {
    "plpgsql": "LANGUAGE plpgsql AS $$ BEGIN {statement}; END $$",
    "sql": "LANGUAGE sql AS $$ SELECT {value} $$",
    "atomic": "LANGUAGE sql BEGIN ATOMIC SELECT {value}; END",
}
ATTRIBUTES = ["IMMUTABLE", "STABLE", "STRICT", "SECURITY DEFINER", "PARALLEL SAFE", "LEAKPROOF", "COST 1000000",
              "SET search_path = app", "SET app.tenant = initech", "IMMUTABLE STRICT PARALLEL SAFE"]
# Beside the attributes: what else makes a function harder to call by its name.
ODDITIES = ["overload with a default", "overload for text", "odd name", "default", "VARIADIC", "OUT"]


@dataclasses.dataclass
class Consumer:
    name: str
    role: "Role"
    argument: str = "acemq.message"
    returns: str = "acemq.ack"
    language: str = "plpgsql"
    feature: str = ""  # of ATTRIBUTES or ODDITIES
    options: dict = dataclasses.field(default_factory=dict)

    @property
    def takes_batches(self):
        return self.argument.endswith("[]")

    @property
    def shares_transactions(self):
        return "batch_size" in self.options and not self.takes_batches

    @property
    def function(self):
        return f'app."{self.name} $1 \'é"";"' if self.feature == "odd name" else f"app.{self.name}"

    def definition(self):
        """The SQL that creates the handler."""
        call = f"app.act({ARGUMENTS[self.argument]})"
        value = {"acemq.ack": call, "void": f"pg_sleep(0 * length({call}::text))", "jsonb": f"to_jsonb({call})",
                 "bytea": f"convert_to({call}::text, 'UTF8')"}[self.returns]
        statement = f"PERFORM {call}" if self.returns == "void" else f"RETURN {value}"
        arguments = f"m {self.argument}"
        if self.feature == "VARIADIC" and self.takes_batches:
            arguments = "VARIADIC " + arguments
        elif self.feature == "default":
            arguments += " = NULL"
        elif self.feature == "OUT" and self.returns != "void":
            arguments, statement = f"{arguments}, OUT result {self.returns}", f"result := {value}"
        attributes = self.feature if self.feature in ATTRIBUTES else ""
        body = LANGUAGES[self.language].format(statement=statement, value=value)
        overload = {"overload with a default": f"{self.argument}, more int = 0", "overload for text": "text"}
        return f"CREATE FUNCTION {self.function}({arguments}) RETURNS {self.returns} {attributes} {body};" + (
            f"CREATE FUNCTION {self.function}({overload[self.feature]}) RETURNS int RETURN 1 / (random() * 0)::int;"
            if self.feature in overload else "")

    def __str__(self):
        return f"{self.language} ({self.argument}) {self.returns} {self.feature}".strip()


def random_consumer(rng, name, role, feature):
    argument = rng.choice(["acemq.message[]", "jsonb[]"] if feature == "VARIADIC" else [*ARGUMENTS, "acemq.message"])
    returns = "void" if argument.endswith("[]") else rng.choice(["acemq.ack", "acemq.ack", "void", "jsonb", "bytea"])
    options = {"concurrency": rng.choice([1, 1, 2]), "max_attempts": rng.choice([1, 2])}
    if returns in ("jsonb", "bytea"):
        options["mode"] = "serve"
    if rng.random() < 0.2:
        options.update(ordered_by="routing_key", on_error="dead_letter")
    return Consumer(name, role, argument, returns, rng.choice(list(LANGUAGES)), feature, options)


# ---- the role and its connection ----

@dataclasses.dataclass
class Role:
    """`connection` has settings that acemq-relay gets from PGOPTIONS or from a pooler's connect_query."""

    name: str
    set_up: str = "default"
    settings: dict = dataclasses.field(default_factory=dict)
    connection: dict = dataclasses.field(default_factory=dict)
    attributes: str = ""


def some_settings(rng, share):
    return {name: value for name, (_, value) in SETTINGS.items() if rng.random() < share}


SET_UPS = {
    "default": lambda rng: {},
    "all settings": lambda rng: {"settings": some_settings(rng, 1)},
    "some settings": lambda rng: {"settings": some_settings(rng, 0.3)},
    "settings of the connection": lambda rng: {"connection": {
        "search_path": "app", "app.tenant": "globex", "app.hidden": "1", "work_mem": "5MB",
        "statement_timeout": "50s"}},
    "SET role": lambda rng: {"settings": {"role": OTHER}},
    "serializable": lambda rng: {"settings": {"default_transaction_isolation": "serializable"}},
    "another encoding": lambda rng: {"settings": {"client_encoding": "LATIN1"}},
    "slow commits": lambda rng: {"settings": {"commit_delay": "100000", "commit_siblings": "0"}},
    "parallel plans": lambda rng: {"settings": {"parallel_setup_cost": "0", "parallel_tuple_cost": "0", "jit": "off"}},
    "no activity tracking": lambda rng: {"settings": {"track_activities": "off"}},
    "superuser": lambda rng: {"attributes": "SUPERUSER"},
}


def random_role(rng, name, set_up):
    return Role(name, set_up, **SET_UPS[set_up](rng))


# ---- messages ----

@dataclasses.dataclass
class Message:
    id: str
    consumer: Consumer
    plan: list  # for each attempt, the names of its steps
    copies: int = 1

    @property
    def steps(self):
        """With what is special about the function, which can be the cause of a difference too."""
        return {self.consumer.feature, self.consumer.language, *itertools.chain(*self.plan)}

    @property
    def payload(self):
        return json.dumps({"id": self.id, "plan": self.plan})


def random_plan(rng, consumer, names):
    """Mostly one step; at times it is preceded by another, or a second attempt does something else."""
    names = [name for name in names if not STEPS[name].slow and not (consumer.takes_batches and STEPS[name].alone)]
    first = [rng.choice(names)]
    if rng.random() < 0.3 and not consumer.takes_batches:
        first.insert(0, rng.choice([name for name in names if STEPS[name].ends == "accepted" and "once" not in name]))
    return [first, rng.choice([first, ["nothing"]])]
