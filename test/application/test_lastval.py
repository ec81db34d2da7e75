"""A trigger that adds a message leaves the writer's lastval() as it was."""

import collections
import contextlib

import psycopg2
import pytest

from cluster import fetch
from consuming import role

pytestmark = pytest.mark.both_installs

# The second call with the id 'm' adds nothing, but takes a number from the sequence too.
CALLS = ["outbox_add('e', 'k', '1')", "outbox_add('e', 'k', '1', message_id => 'm')", "outbox_add_raw('e', 'k', '1')",
         "schedule_in('1 h', 'e', 'k', '1')", "outbox_add_many('e', 'k', '{1,2}')"]


def add_trigger(db, function, when="AFTER"):
    if function != "outbox_trigger":
        db.sql("CREATE OR REPLACE FUNCTION publish() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER"
               f" AS $$ BEGIN PERFORM acemq.{function}; RETURN NEW; END $$")
    target = "acemq.outbox_trigger('e')" if function == "outbox_trigger" else "publish()"
    db.sql(f"CREATE OR REPLACE TRIGGER publish {when} INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION {target}")


@pytest.fixture
def table(offline):
    offline.sql("CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY (START 500) PRIMARY KEY, parent int);"
                "GRANT ALL ON t TO PUBLIC")
    return offline


def let_acemq_read(db):
    owner = db.value("SELECT relowner::regrole::text FROM pg_class WHERE oid = 'acemq.outbox'::regclass")
    db.sql(f"GRANT SELECT ON t_id_seq TO {owner}; ALTER TABLE t ALTER id RESTART; TRUNCATE t")


def test_the_owner_gets_the_id_of_its_row(table):
    if table.is_plain:
        add_trigger(table, CALLS[0])
        assert table.value("INSERT INTO t (parent) VALUES (1), (2); SELECT lastval()") == 0
        let_acemq_read(table)
    triggers = [("outbox_trigger", "AFTER")] + [(function, when) for function in CALLS for when in ("BEFORE", "AFTER")]
    for function, when in triggers:
        add_trigger(table, function, when)
        for rows in (1, 3):
            ids = table.sql("INSERT INTO t (parent) SELECT generate_series(1, %s) RETURNING id", (rows,))
            table.sql("UPDATE t SET parent = NULL")
            assert table.sql("SELECT lastval()") == ids[-1:], (function, when)
    assert table.value("SELECT last_value FROM pg_sequences WHERE sequencename = 'state_lastval'") is None


@pytest.mark.parametrize("function", ["outbox_trigger", CALLS[0]])
def test_a_producer_gets_it(table, function):
    """Neither acemq's owner nor the trigger's may read the sequence, which only the plain outbox_add() needs."""
    add_trigger(table, function)
    with role(table, "producer") as writer, role(table, "producer") as definer:
        table.sql(f"GRANT USAGE ON t_id_seq TO {writer}")
        if function != "outbox_trigger":
            table.sql(f"ALTER FUNCTION publish OWNER TO {definer}")
        with contextlib.closing(table.connect(True, user=writer)) as session:
            insert = "INSERT INTO t (parent) VALUES (1), (2); SELECT lastval()"
            if table.is_plain and function != "outbox_trigger":
                with pytest.raises(psycopg2.errors.InsufficientPrivilege, match="outbox_id_seq"):
                    fetch(session, insert)
                let_acemq_read(table)
            assert fetch(session, insert) == [(501,)]


@pytest.mark.parametrize("function", ["outbox_trigger", CALLS[0]])
def test_no_row_rolls_back_a_subtransaction_of_its_own(table, function):
    """Each rollback walks the deferred triggers of all rows.  Nobody but the table's owner may read its sequence."""
    table.sql("ALTER TABLE t ADD FOREIGN KEY (parent) REFERENCES t DEFERRABLE INITIALLY DEFERRED;"
              "INSERT INTO t (parent) SELECT 500 FROM generate_series(1, 20)")
    add_trigger(table, function)
    with role(table, "producer") as writer:
        for write in ("UPDATE t SET parent = 501", "INSERT INTO t (parent) SELECT 500 FROM generate_series(1, 20)",
                      "INSERT INTO t (parent) VALUES (500);" * 20):
            with contextlib.closing(table.connect(user=writer)) as session:
                session.notices = collections.deque()
                fetch(session, f"SET client_min_messages = debug5; {write}")
                session.commit()
                assert sum("AbortSubTransaction(1)" in notice for notice in session.notices) == table.is_plain
                assert not any(notice.startswith("WARNING") for notice in session.notices)
