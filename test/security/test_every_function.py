"""No function lends its privileges to the code of its caller, or to that of a table's owner.

The catalog says which functions a privilege set may call, and example_calls.py has to have a call of each.  The probes
only report current_user, in a message that a rollback does not undo.
"""

import collections
import contextlib

import psycopg2
import pytest

from cluster import fetch
from consuming import role
from example_calls import EXAMPLES, EXTENSION_STATE, ROWS, STATE, VALUES
from example_statements import FUNCTIONS, statement_of
from ownership import TABLES

pytestmark = pytest.mark.both_installs

# The planner evaluates the expression of a statistics object for each plan.  A session caches that of an index.
PROBES = """
CREATE FUNCTION report(place text) RETURNS boolean LANGUAGE plpgsql IMMUTABLE
    AS $$ BEGIN RAISE INFO 'probe % %', place, current_user; RETURN true; END $$;
CREATE FUNCTION report_trigger() RETURNS trigger LANGUAGE plpgsql
    AS $$ BEGIN PERFORM public.report(TG_TABLE_NAME); RETURN NULL; END $$;
DO $$
DECLARE
    name name;
BEGIN
    FOR name IN SELECT relname FROM pg_class WHERE relnamespace = 'acemq'::regnamespace AND relkind = 'r' LOOP
        EXECUTE format('CREATE STATISTICS %1$I ON (report(%1$L)) FROM acemq.%1$I', name);
        EXECUTE format('CREATE TRIGGER probe BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.%I
                        EXECUTE FUNCTION report_trigger()', name);
    END LOOP;
END $$
"""

CALLERS_TABLE = """
CREATE TEMPORARY TABLE pending (n integer);
CREATE CONSTRAINT TRIGGER probe AFTER INSERT ON pending INITIALLY DEFERRED
FOR EACH ROW EXECUTE FUNCTION report_trigger()
"""


def run(session, statement):
    """With the caller's trigger pending.  Returns the error, if any, and which probes ran as which roles."""
    session.notices, error = collections.deque(), None
    try:
        fetch(session, f"DISCARD PLANS; INSERT INTO pending VALUES (1); {statement}; SET CONSTRAINTS ALL IMMEDIATE")
    except psycopg2.Error as raised:
        error = raised
    session.rollback()
    return error, {tuple(words[2:4]) for words in map(str.split, session.notices) if words[1] == "probe"}


def is_unavailable(db, tables, error):
    return (db.is_plain and "needs the acemq extension" in str(error)
            or tables and "acemq-relay cannot serve tables that were transferred" in str(error))


@contextlib.contextmanager
def transferred(db, tables):
    with role(db) as owner:
        db.sql(f"GRANT USAGE ON SCHEMA acemq TO {owner};"
               + "".join(f"ALTER TABLE acemq.{table} OWNER TO {owner};" for table in tables))
        try:
            yield
        finally:
            db.sql(f"REASSIGN OWNED BY {owner} TO postgres")


def prepare(db, caller):
    """Returns the values of the examples."""
    db.vhost.declare("real.dlq")
    db.sql(f"GRANT CREATE ON SCHEMA public TO {caller}")
    db.cluster.sql(STATE + ("" if db.is_plain else EXTENSION_STATE), dbname=db.name, user=caller)
    db.sql(ROWS)
    values = {name: db.value(f"SELECT quote_literal(({query}))") for name, query in VALUES.items()}
    db.sql(PROBES)
    return values


@pytest.mark.parametrize("install, tables", [("plain", ()), ("extension", ()), ("extension", TABLES)],
                         ids=["plain", "extension", "transferred"])
def test_every_function_runs_each_probe_as_its_owner(db, tables):
    db.configure(relay="off", outbox_retention="1d", dead_letter_retention="1d", claim_check_retention="1d")
    if db.is_plain:  # The program may have reported before it was stopped.
        db.sql("DELETE FROM acemq.relays")
    with role(db, "admin") as caller, transferred(db, tables), contextlib.closing(db.connect(user=caller)) as session:
        functions = db.sql(FUNCTIONS, (caller,))
        assert {name for name, *_ in functions} - set(EXAMPLES) == set(), "add a call to example_calls.py"
        values = prepare(db, caller)
        owners = dict(db.sql("SELECT tablename, tableowner FROM pg_tables WHERE schemaname = 'acemq'"), pending=caller)
        fetch(session, f"{CALLERS_TABLE}; SET acemq.deploy_strict = off; COMMIT")  # some deploys lack their end

        wrong, failed, reached = [], [], set()
        for name, types, kind in functions:
            example = EXAMPLES[name]
            error, probes = run(session, f"{example.before}; {statement_of(name, types, kind, values)}")
            wrong += [(name, table, user) for table, user in probes if user != owners[table]]
            reached |= {table for table, _ in probes}
            if (error and error.pgcode) != example.error and not is_unavailable(db, tables, error):
                failed.append((name, error))
        assert not wrong, "\n".join(map(str, wrong))
        assert not failed, "\n".join(map(str, failed))
        assert reached >= {"pending", *TABLES}
