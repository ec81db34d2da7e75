"""No row in the old format commits after a migration, however the handler reaches what the migration changes.

A handler gets a price, 30, and stores it in table account.  While it waits for the migration's lock, the migration
converts the stored rows to cents and makes the price 3000.  The ways to do either are combined here.
"""

import itertools
import json
import random

import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, await_consumer, await_lock_wait, call, calls, consume, publish_numbers
from doctor import await_clean_doctor

pytestmark = pytest.mark.extension_only("acemq-relay does not repeat a call that has succeeded during a migration")

SEED = 1
SAMPLE = 2  # combinations per way to reach it, without --long

PLPGSQL = "(x int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN {price}; END'"
IMMUTABLE = PLPGSQL + " IMMUTABLE"
INLINED = "(x int) RETURNS int LANGUAGE sql AS 'SELECT {price}'"
SET_BY_TRIGGER = "() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.price := {price}; RETURN NEW; END'"
CALL = "v := app.price(1);"
INSERT = "INSERT INTO app.quote DEFAULT VALUES RETURNING price INTO v;"

# The definition of app.price, other objects, and the statement that sets the handler's variable v.
FUNCTIONS = {
    "call": (PLPGSQL, "", CALL),
    "inlined": (INLINED, "", CALL),
    "folded": (IMMUTABLE, "", CALL),
    "folded twice": (IMMUTABLE, "CREATE FUNCTION app.outer_price() RETURNS int IMMUTABLE LANGUAGE plpgsql"
                                " AS 'BEGIN RETURN app.price(1); END'", "v := app.outer_price();"),
    "dynamic": (INLINED, "", "EXECUTE 'SELECT app.price(1)' INTO v;"),
    "trigger": (SET_BY_TRIGGER, "CREATE TABLE app.quote (price int); CREATE TRIGGER t BEFORE INSERT ON app.quote"
                                " FOR EACH ROW EXECUTE FUNCTION app.price()", INSERT),
    "default": (INLINED, "CREATE TABLE app.quote (price int DEFAULT app.price(1))", INSERT),
    "generated": (IMMUTABLE, "CREATE TABLE app.quote (price int GENERATED ALWAYS AS (app.price(1)) STORED)", INSERT),
    "view": (INLINED, "CREATE VIEW app.quote AS SELECT app.price(1)", "v := (TABLE app.quote);"),
    "operator": (INLINED, "CREATE OPERATOR app.@ (RIGHTARG = int, FUNCTION = app.price)", "v := OPERATOR(app.@) 1;"),
    "aggregate": (INLINED, "CREATE AGGREGATE app.total(*) (SFUNC = app.price, STYPE = int, INITCOND = 0)",
                  "v := (SELECT app.total(*));"),
    "set": ("(x int) RETURNS SETOF int STABLE LANGUAGE sql AS 'SELECT {price}'", "",
            "v := (SELECT * FROM app.price(1));"),
}

# How the function changes, and whether it works while the call holds a lock on app.quote.
FUNCTION_CHANGES = {
    "replace": ("CREATE OR REPLACE FUNCTION app.price{new}", True),
    "swap schemas": ("ALTER SCHEMA app RENAME TO retired; ALTER SCHEMA next RENAME TO app", True),
    "drop and create": ("DROP SCHEMA app CASCADE; CREATE SCHEMA app; CREATE FUNCTION app.price{new}; {others}", False),
}

# Other objects, and the statement that sets v from table app.rates.
TABLES = {
    "select": ("", "v := (SELECT price FROM app.rates);"),
    "strict": ("", "SELECT price INTO STRICT v FROM app.rates;"),
    "dynamic": ("", "EXECUTE 'SELECT price FROM app.rates' INTO v;"),
    "update": ("", "UPDATE app.rates SET price = price RETURNING price INTO v;"),
    "stable function": ("CREATE FUNCTION app.price() RETURNS int STABLE LANGUAGE plpgsql"
                        " AS 'BEGIN RETURN (SELECT price FROM app.rates); END'", "v := app.price();"),
    "inlined": ("CREATE FUNCTION app.price() RETURNS SETOF int STABLE LANGUAGE sql AS 'SELECT price FROM app.rates'",
                "v := (SELECT * FROM app.price());"),
}

RATES = "CREATE TABLE app.rates (price int, region int) PARTITION BY LIST (region);" \
        "CREATE TABLE app.part PARTITION OF app.rates DEFAULT; INSERT INTO app.rates VALUES (30);" \
        "CREATE TABLE app.spare (LIKE app.rates);"

TABLE_CHANGES = {
    "truncate": "TRUNCATE app.rates; INSERT INTO app.rates VALUES (3000)",
    "truncate a partition": "TRUNCATE app.part; INSERT INTO app.rates VALUES (3000)",
    "alter": "ALTER TABLE app.rates ALTER price TYPE int USING price * 100",
    "rewrite": "UPDATE app.rates SET price = 3000; ALTER TABLE app.part SET UNLOGGED",
    "drop and create": "DROP TABLE app.rates; CREATE TABLE app.rates AS SELECT 3000 AS price",
    "swap names": "INSERT INTO app.spare VALUES (3000); ALTER TABLE app.rates RENAME TO old_rates;"
                  "ALTER TABLE app.spare RENAME TO rates",
    "swap partitions": "INSERT INTO app.spare VALUES (3000); ALTER TABLE app.rates DETACH PARTITION app.part;"
                       "ALTER TABLE app.rates ATTACH PARTITION app.spare DEFAULT",
}

# Enough cache invalidations to overflow PostgreSQL's queue of them.
FLOOD = "DO $$ BEGIN FOR i IN 1..250 LOOP CREATE TEMP TABLE flood (a int, b int); DROP TABLE flood; END LOOP; END $$"
COMMITS = {
    "commit": ["COMMIT"],
    "prepared": ["PREPARE TRANSACTION 'migration'", "COMMIT PREPARED 'migration'"],
    "prepared after a flood": ["PREPARE TRANSACTION 'migration'", FLOOD, "COMMIT PREPARED 'migration'"],
}
ISOLATION = ["read committed", "repeatable read", "serializable"]
ARGUMENTS = ["jsonb", "jsonb[]"]


def combinations(name, changes, long_run):
    """Every change with every way to commit it, or a sample; the rest is drawn."""
    draw = random.Random(f"{SEED} {name}")
    pairs = list(itertools.product(changes, COMMITS))
    pairs = pairs if long_run else [(change, "commit" if i == 0 else draw.choice(list(COMMITS)))
                                    for i, change in enumerate(draw.sample(changes, SAMPLE))]
    return [(*pair, draw.choice(ISOLATION), draw.choice(ARGUMENTS)) for pair in pairs]


def migrate_under_a_call(db, setup, statement, migration, commit, isolation, argument):
    """The amounts of one message before the migration, one during it and one after it."""
    settled = db.value("SELECT coalesce(sum(acked + dead_lettered), 0)::int FROM acemq.consumers")
    db.sql(f"""DROP SCHEMA IF EXISTS app, next, retired CASCADE; CREATE SCHEMA app; {setup};
               DROP TABLE IF EXISTS account; CREATE TABLE account (amount int);
               ALTER DATABASE {db.name} SET default_transaction_isolation = '{isolation}';
               CREATE OR REPLACE FUNCTION handle({argument}) RETURNS void LANGUAGE plpgsql
               AS $$ DECLARE v int; BEGIN {statement} INSERT INTO account VALUES (v); END $$""")
    call(db, "consumer_define", "q", "q", db.value("SELECT %s::regprocedure::oid", (f"handle({argument})",)),
         json.dumps({}))

    def await_settled(count):
        await_until(lambda: db.value("SELECT acked + dead_lettered FROM acemq.consumers") == settled + count, WAIT)

    publish_numbers(db, [settled + 1])
    await_settled(1)
    session = db.connect(autocommit=True)
    fetch(session, f"BEGIN; LOCK account; UPDATE account SET amount = amount * 100; {migration}")
    publish_numbers(db, [settled + 2])
    await_lock_wait(db)
    for command in COMMITS[commit]:
        fetch(session, command)
    session.close()
    await_settled(2)
    publish_numbers(db, [settled + 3])
    await_settled(3)
    await_clean_doctor(db)
    return [amount for (amount,) in db.sql("TABLE account")]


def assert_all_in_cents(outcomes):
    assert {case: amounts for case, amounts in outcomes.items() if amounts != [3000] * 3} == {}


@pytest.mark.parametrize("reach", FUNCTIONS)
@pytest.mark.long_only
@pytest.mark.sampled
def test_a_function_changes(db, reach, long_run):
    definition, others, statement = FUNCTIONS[reach]
    old, new = definition.format(price=30), definition.format(price=3000)
    successor = f"CREATE SCHEMA next; CREATE FUNCTION app.price{new}; {others}".replace("app.", "next.")
    setup = f"CREATE FUNCTION app.price{old}; {others}; {successor.replace('RETURN next.', 'RETURN app.')}"
    changes = [name for name, (_, ignores_locks) in FUNCTION_CHANGES.items() if ignores_locks or "quote" not in others]
    db.vhost.declare("q")
    assert_all_in_cents({
        case: migrate_under_a_call(db, setup, statement, FUNCTION_CHANGES[case[0]][0].format(new=new, others=others),
                                   *case[1:])
        for case in combinations(reach, changes, long_run)})


@pytest.mark.parametrize("reach", TABLES)
@pytest.mark.long_only(except_every=3)
def test_a_table_changes(db, reach, long_run):
    others, statement = TABLES[reach]
    db.vhost.declare("q")
    assert_all_in_cents({case: migrate_under_a_call(db, RATES + others, statement, TABLE_CHANGES[case[0]], *case[1:])
                         for case in combinations(reach, list(TABLE_CHANGES), long_run)})


OTHERS = {
    "truncate": (RATES, TABLES["select"][1], TABLE_CHANGES["truncate"]),
    "overload": ("CREATE FUNCTION app.price(numeric) RETURNS int RETURN 30", CALL,
                 "CREATE FUNCTION app.price(int) RETURNS int RETURN 3000"),
    "rename": ("CREATE FUNCTION app.price(int) RETURNS int RETURN 30;"
               "CREATE FUNCTION app.v2(int) RETURNS int RETURN 3000", CALL,
               "ALTER FUNCTION app.price RENAME TO v1; ALTER FUNCTION app.v2 RENAME TO price"),
    "procedure": ("CREATE PROCEDURE app.price(OUT v int) LANGUAGE sql AS 'SELECT 30'", "CALL app.price(v);",
                  "CREATE OR REPLACE PROCEDURE app.price(OUT v int) LANGUAGE sql AS 'SELECT 3000'"),
    "operator": ("CREATE FUNCTION app.v1(int) RETURNS int RETURN 30;"
                 "CREATE FUNCTION app.v2(int) RETURNS int RETURN 3000;"
                 "CREATE OPERATOR app.@ (RIGHTARG = int, FUNCTION = app.v1)", "v := OPERATOR(app.@) 1;",
                 "DROP OPERATOR app.@ (NONE, int); CREATE OPERATOR app.@ (RIGHTARG = int, FUNCTION = app.v2)"),
    "domain": ("CREATE DOMAIN app.price int DEFAULT 30; CREATE TABLE app.quote (price app.price)", INSERT,
               "ALTER DOMAIN app.price SET DEFAULT 3000"),
    "enum": ("CREATE TYPE app.price AS ENUM ('30')", "v := enum_first(NULL::app.price)::text;",
             "ALTER TYPE app.price RENAME VALUE '30' TO '3000'"),
}


@pytest.mark.long_only
def test_other_changes(db):
    db.vhost.declare("q")
    assert_all_in_cents({name: migrate_under_a_call(db, *case, "commit", "repeatable read", "jsonb")
                         for name, case in OTHERS.items()})


def test_what_cannot_concern_a_call_does_not_repeat_it(db, cluster):
    """PostgreSQL tells the process only that something has changed, because its queue of invalidations overflows."""
    db.sql("CREATE TABLE account (); CREATE TABLE other (); CREATE TABLE staging ()")
    consume(db, """CREATE OR REPLACE FUNCTION own() RETURNS int RETURN 1; TRUNCATE staging;
                   PERFORM pg_advisory_xact_lock(1); PERFORM FROM account;""")
    db.sql("SELECT pg_advisory_lock(1)")
    publish_numbers(db, [1])
    await_lock_wait(db)
    db.sql(FLOOD)
    db.sql(2 * "CREATE OR REPLACE FUNCTION pg_temp.f() RETURNS int RETURN 1;" + "TRUNCATE other")
    cluster.sql(2 * "CREATE OR REPLACE FUNCTION elsewhere() RETURNS int RETURN 1;" + "DROP FUNCTION elsewhere")
    db.sql("SELECT pg_advisory_unlock(1)")
    await_consumer(db, acked=1)
    assert calls(db) == 1


@pytest.mark.long_only
def test_failed_calls_do_not_use_up_the_repeats_of_old_code(db):
    db.sql("CREATE TABLE account (amount int); CREATE FUNCTION price() RETURNS int RETURN 30")
    consume(db, """DECLARE v int := price(); BEGIN
                       IF currval('calls') <= 20 THEN
                           WHILE currval('calls') > (SELECT count(*) FROM pg_class WHERE relname ~ '^step_') LOOP
                               PERFORM pg_sleep(0.01);
                           END LOOP;
                           RAISE 'not yet';
                       END IF;
                       INSERT INTO account VALUES (v);
                   END;""")
    session = db.connect()
    fetch(session, "LOCK account; CREATE OR REPLACE FUNCTION price() RETURNS int RETURN 3000")
    publish_numbers(db, [1])
    for n in range(1, 21):
        await_until(lambda: calls(db) == n, WAIT)
        db.sql(f"CREATE VIEW step_{n} AS SELECT")
    await_lock_wait(db)
    session.commit()
    await_consumer(db, acked=1)
    assert db.sql("TABLE account") == [(3000,)]


@pytest.mark.long_only
def test_constant_ddl_stops_no_consumer_and_is_reported(db):
    db.sql("CREATE FUNCTION churn() RETURNS int RETURN 0; CREATE SEQUENCE versions")
    consume(db, """DECLARE before bigint := (SELECT last_value FROM versions); BEGIN
                       WHILE (SELECT last_value FROM versions) < before + 3 LOOP PERFORM pg_sleep(0.005); END LOOP;
                   END;""")
    publish_numbers(db, [1])
    await_until(lambda: db.value("CREATE OR REPLACE FUNCTION churn() RETURNS int RETURN 0;"
                                 "SELECT acked FROM acemq.consumers, nextval('versions')"), WAIT, interval=0.01)
    assert calls(db) == 21 and "committed nevertheless" in db.value("SELECT last_error FROM acemq.consumers")
