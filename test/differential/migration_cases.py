"""Ways of using a type in functions and triggers, and migrations that change what those stand for.

Everything is in the schemas `front` and `shop`, which the functions search in that order.  {type} is the type that the
objects have at first, or that a migration gives them.
"""

TYPES = ["integer", "bigint", "numeric(12, 2)", "numeric(12, 4)", "numeric", "float8"]
VALUE = "10.49513"
DOCUMENT = f"""'{{"amount": {VALUE}}}'"""

OBJECTS = """
    CREATE SCHEMA front; CREATE SCHEMA shop; GRANT USAGE ON SCHEMA front, shop TO PUBLIC;
    CREATE TABLE shop.item (id int, amount {type}); INSERT INTO shop.item VALUES (1, 1);
    CREATE VIEW shop.summary AS SELECT 1 AS id, 1::{type} AS amount;
    CREATE MATERIALIZED VIEW shop.copy AS SELECT 1 AS id, 1::{type} AS amount;
    CREATE TYPE shop.pair AS (id int, amount {type});
    CREATE DOMAIN shop.price AS {type} DEFAULT 1;
    CREATE TYPE shop.state AS ENUM ('new', 'paid');
    CREATE TYPE shop.span AS RANGE (subtype = {type});
    CREATE TABLE shop.log (id int, price shop.price);
    CREATE FUNCTION shop.helper(n numeric) RETURNS {type} LANGUAGE plpgsql AS 'BEGIN RETURN n; END';
    CREATE FUNCTION shop.rank(shop.state) RETURNS int RETURN 7;
    CREATE FUNCTION shop.plus(numeric, numeric) RETURNS numeric RETURN 0;
    CREATE COLLATION shop.sorting FROM "C";
    CREATE TEXT SEARCH CONFIGURATION shop.words (COPY = simple);
    CREATE FUNCTION shop.fill() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.amount := 10.49513; RETURN NEW; END'"""
TRIGGER = "CREATE TRIGGER fill BEFORE UPDATE ON shop.item FOR EACH ROW EXECUTE FUNCTION shop.fill();"

# ---- uses ----

# An expression, and the FROM clause that it needs.
ROW_TYPES = ["item", "summary", "copy", "pair"]
SCALAR_TYPES = ["price", *(f"{name}.amount%TYPE" for name in ROW_TYPES)]
EXPRESSIONS = [
    *(f"(ROW(1, {VALUE})::{name}).amount" for name in ROW_TYPES),
    *(f"(jsonb_populate_record(NULL::{name}, {DOCUMENT})).amount" for name in ROW_TYPES),
    *(f"""('{{"(1,3)"}}'::{name}[])[1].amount / 2""" for name in ROW_TYPES),
    *(f"(SELECT amount FROM {name})" for name in ROW_TYPES[:3]),
    f"{VALUE}::price", f"(ARRAY[{VALUE}]::price[])[1]", f"helper({VALUE})", "helper(3)", "upper(span(1, 3)) / 2",
    "array_position(enum_range(NULL::state), 'paid')", "length('new'::state::text)",
    "length(enum_last(NULL::state)::text)", "length(concat('new'::state || ''))", "1 + 1.0",
    """('a' < 'B' COLLATE sorting)::int""",
    "length(strip(to_tsvector('words', 'the cats'))::text)", "length(current_setting('work_mem'))"]

# How a PL/pgSQL function returns an expression, or takes on its type.
WITH_EXPRESSION = [
    "BEGIN RETURN {}; END",
    "DECLARE r record; BEGIN SELECT {} AS total INTO r; r.total := " + VALUE + "; RETURN r.total; END",
    "DECLARE r record; BEGIN FOR r IN SELECT {} AS total LOOP RETURN r.total + 1; END LOOP; END",
    "DECLARE c CURSOR FOR SELECT {} AS total; BEGIN FOR r IN c LOOP RETURN r.total / 3; END LOOP; END",
    "DECLARE r record; BEGIN EXECUTE $q$ SELECT {} AS total $q$ INTO r; RETURN r.total / 3;"
    " EXCEPTION WHEN OTHERS THEN RAISE 'with context: %', SQLERRM; END"]

# (language, body).  The functions return text.
USES = [
    *(("plpgsql", form.format(expression)) for form in WITH_EXPRESSION for expression in EXPRESSIONS),
    *(("sql", f"SELECT ({expression})::text") for expression in EXPRESSIONS),
    *(("plpgsql", f"DECLARE a {name} := {VALUE}; BEGIN RETURN a; END") for name in SCALAR_TYPES),
    *(("plpgsql", f"DECLARE a {name}{suffix}; BEGIN {assignment}; RETURN a.amount; END")
      for name in ROW_TYPES for suffix in ("", "%ROWTYPE")
      for assignment in (f"a.amount := {VALUE}", f"SELECT 1, {VALUE} INTO a", f"a := ROW(1, {VALUE})")),
    *(("plpgsql", f"DECLARE a {name}[]; BEGIN a[1].amount := {VALUE}; RETURN a[1].amount; END") for name in ROW_TYPES),
    ("plpgsql", "DECLARE a text; BEGIN UPDATE item SET id = 1 RETURNING amount INTO a; RETURN a; END"),
    ("sql", "UPDATE item SET id = 1 RETURNING amount::text"),
    ("plpgsql", "DECLARE a text; BEGIN INSERT INTO log (id) VALUES (1) RETURNING price INTO a; RETURN a; END"),
    ("plpgsql", "DECLARE a int; BEGIN a := 'new'::state; RETURN a; END")]

# ---- migrations ----

SWAP = "ALTER {kind} shop.{name} RENAME TO {name}_{{n}}; "
HELPER = "FUNCTION {schema}.helper(n {argument}) RETURNS {{type}} LANGUAGE plpgsql AS 'BEGIN RETURN n / 2.0; END'"

# {n} is a number that makes a name unique.  Each migration can follow itself and any other.
MIGRATIONS = {
    "column type": "ALTER TABLE shop.item ALTER amount TYPE {type}",
    "renamed column": "ALTER TABLE shop.item RENAME amount TO old_{n}; ALTER TABLE shop.item ADD amount {type}",
    "dropped column": "ALTER TABLE shop.item DROP amount; ALTER TABLE shop.item ADD amount {type} DEFAULT 2",
    "partitioned successor": SWAP.format(kind="TABLE", name="item")
    + "CREATE TABLE shop.item (id int, amount {type}) PARTITION BY LIST (id);"
    " CREATE TABLE shop.part_{n} PARTITION OF shop.item DEFAULT; INSERT INTO shop.item VALUES (1, 1)",
    "table earlier in the path": "DROP TABLE IF EXISTS front.item;"
    " CREATE TABLE front.item AS SELECT 1 AS id, 1::{type} AS amount",
    "recreated view": "DROP VIEW shop.summary; CREATE VIEW shop.summary AS SELECT 1 AS id, 1::{type} AS amount",
    "replaced view": "CREATE OR REPLACE VIEW shop.summary AS SELECT id, amount FROM shop.copy WHERE false",
    "swapped materialized view": SWAP.format(kind="MATERIALIZED VIEW", name="copy")
    + "CREATE MATERIALIZED VIEW shop.copy AS SELECT 1 AS id, 1::{type} AS amount",
    "attribute type": "ALTER TYPE shop.pair ALTER ATTRIBUTE amount TYPE {type}",
    "recreated composite type": "DROP TYPE shop.pair; CREATE TYPE shop.pair AS (id int, amount {type})",
    "swapped domain": SWAP.format(kind="DOMAIN", name="price") + "CREATE DOMAIN shop.price AS {type}",
    "domain earlier in the path": "DROP DOMAIN IF EXISTS front.price; CREATE DOMAIN front.price AS {type}",
    "domain constraint": "ALTER DOMAIN shop.price ADD CHECK (VALUE < 5) NOT VALID",
    "domain default": "ALTER DOMAIN shop.price SET DEFAULT {n}",
    "swapped enum labels": "ALTER TYPE shop.state RENAME VALUE 'new' TO 'x'; ALTER TYPE shop.state RENAME VALUE 'paid'"
    " TO 'new'; ALTER TYPE shop.state RENAME VALUE 'x' TO 'paid'",
    "new enum label": "ALTER TYPE shop.state ADD VALUE 'label {n}'",
    "recreated range": "DROP TYPE shop.span CASCADE; CREATE TYPE shop.span AS RANGE (subtype = {type})",
    "result type": "DROP FUNCTION shop.helper(numeric); CREATE " + HELPER.format(schema="shop", argument="numeric"),
    "overload": "DROP FUNCTION IF EXISTS shop.helper(int); CREATE " + HELPER.format(schema="shop", argument="int"),
    "function earlier in the path": "DROP FUNCTION IF EXISTS front.helper;"
    " CREATE " + HELPER.format(schema="front", argument="numeric"),
    "cast": "DROP CAST IF EXISTS (shop.state AS int);"
    " CREATE CAST (shop.state AS int) WITH FUNCTION shop.rank AS ASSIGNMENT",
    "operator": "DROP OPERATOR IF EXISTS front.+ (numeric, numeric);"
    " CREATE OPERATOR front.+ (function = shop.plus, leftarg = numeric, rightarg = numeric)",
    "swapped collation": SWAP.format(kind="COLLATION", name="sorting")
    + "CREATE COLLATION shop.sorting (provider = icu, locale = 'en')",
    "recreated text search configuration": "DROP TEXT SEARCH CONFIGURATION shop.words;"
    " CREATE TEXT SEARCH CONFIGURATION shop.words (COPY = english)",
    "swapped schemas": "ALTER SCHEMA shop RENAME TO shop_{n}; ALTER SCHEMA front RENAME TO front_{n};" + OBJECTS,
    "setting of the role": "ALTER ROLE {role} IN DATABASE {database} SET work_mem = '{n}001kB'",
    "setting of the database": "ALTER DATABASE {database} SET work_mem = '{n}001kB'",
}

# Two migrations that end where they began.  In the first, {type} is a new type, and in the second the original one.
EXCHANGE = "ALTER {0} {1}.{2} RENAME TO x; ALTER {0} {1}.spare RENAME TO {2}; ALTER {0} {1}.x RENAME TO spare"
ROUND_TRIPS = {
    **{f"{name} and back": ("", MIGRATIONS[name], MIGRATIONS[name])
       for name in ("column type", "attribute type", "result type", "swapped enum labels")},
    # The first text prepares them.
    "exchanged tables and back": ("CREATE TABLE shop.spare AS SELECT 1 AS id, 1::{type} AS amount",
                                  *2 * [EXCHANGE.format("TABLE", "shop", "item")]),
    "exchanged domains and back": ("CREATE DOMAIN shop.spare AS {type}",
                                   *2 * [EXCHANGE.format("DOMAIN", "shop", "price")]),
}

# Migrations that involve partitions and are not routine: a preparation and the migration, both with the new {type}.
PARENT = "CREATE TABLE shop.parent (id int, amount {type}) PARTITION BY LIST (id);"
OLD_PARENT = ("CREATE TABLE shop.old_parent (LIKE shop.item) PARTITION BY LIST (id);"
              " ALTER TABLE shop.old_parent ATTACH PARTITION shop.item DEFAULT;")
ATTACH = MIGRATIONS["column type"] + "; ALTER TABLE shop.parent ATTACH PARTITION shop.item DEFAULT"
WITH_PARTITIONS = {
    "altered and attached": (PARENT, ATTACH),
    "moved to another parent": (PARENT + OLD_PARENT,
                                "ALTER TABLE shop.old_parent DETACH PARTITION shop.item;" + ATTACH),
    "exchanged partitions": (PARENT + OLD_PARENT + "CREATE TABLE shop.spare PARTITION OF shop.parent DEFAULT;"
                             " INSERT INTO shop.spare VALUES (1, 1)", EXCHANGE.format("TABLE", "shop", "item")),
    "replaced by a partition": (PARENT, "DROP TABLE shop.item; CREATE TABLE shop.item PARTITION OF shop.parent DEFAULT;"
                                " INSERT INTO shop.item VALUES (1, 1)"),
}

# Routine work, which must end no session.
ROUTINE_OBJECTS = """
    CREATE TABLE shop.events (day int PRIMARY KEY, id serial, note text CHECK (note <> ''), state shop.state)
        PARTITION BY LIST (day);
    CREATE INDEX ON shop.events (note); CREATE TABLE shop.events_0 PARTITION OF shop.events FOR VALUES IN (0);
    CREATE TRIGGER fill BEFORE UPDATE ON shop.events FOR EACH ROW EXECUTE FUNCTION shop.fill();
    CREATE TABLE shop.remarks (day int REFERENCES shop.events); CREATE UNIQUE INDEX ON shop.copy (id)"""
ROUTINE = [
    "CREATE TEMP TABLE t (id serial PRIMARY KEY, a text); ALTER TABLE t ALTER id TYPE bigint;"
    " CREATE TEMP VIEW v AS TABLE t; CREATE TYPE pg_temp.e AS ENUM ('a'); ALTER TYPE pg_temp.e ADD VALUE 'b';"
    " CREATE DOMAIN pg_temp.d AS int CHECK (VALUE > 0); CREATE TYPE pg_temp.c AS (a int);"
    " CREATE TYPE pg_temp.r AS RANGE (subtype = int); CREATE FUNCTION pg_temp.f() RETURNS int RETURN 1",
    "DROP TABLE t CASCADE; DROP TYPE pg_temp.e, pg_temp.d, pg_temp.c, pg_temp.r; DROP FUNCTION pg_temp.f",
    "VACUUM (FREEZE, ANALYZE) shop.item, shop.events, pg_proc, pg_type, pg_attribute",
    "VACUUM FULL shop.item, shop.events, pg_type",
    "TRUNCATE shop.log, shop.events RESTART IDENTITY CASCADE",
    "REINDEX TABLE shop.events",
    "REFRESH MATERIALIZED VIEW shop.copy; REFRESH MATERIALIZED VIEW CONCURRENTLY shop.copy",
    "CREATE TABLE shop.events_1 PARTITION OF shop.events FOR VALUES IN (1)",
    "CREATE TABLE shop.events_2 (LIKE shop.events INCLUDING ALL);"
    " ALTER TABLE shop.events ATTACH PARTITION shop.events_2 FOR VALUES IN (2)",
    "CREATE TABLE shop.events_3 PARTITION OF shop.events FOR VALUES IN (3) PARTITION BY HASH (day)",
    "DROP TABLE shop.events_0, shop.events_3 CASCADE"]
