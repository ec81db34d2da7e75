"""The writers of a table with outbox_trigger() need no new grant after an upgrade."""

import contextlib

import pytest

from cluster import fetch
from consuming import role
from upgrades import upgrading

pytestmark = pytest.mark.both_installs

TABLE = """
    CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY (START 500) PRIMARY KEY, secret text);
    GRANT ALL ON t, t_id_seq TO PUBLIC;
    CREATE TRIGGER publish AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('x', '', 'only: id')"""


@pytest.mark.long_only
def test_writers_go_on(own_cluster, install):
    with upgrading(own_cluster, install, "2.0.0") as (db, session, upgrade), \
            role(db, "producer") as producer, role(db) as by_hand:
        db.sql(f"{TABLE}; GRANT USAGE ON SCHEMA acemq TO {by_hand}")
        for (function,) in db.sql("SELECT oid::regprocedure FROM pg_proc WHERE proname = 'outbox_add'"):
            db.sql(f"GRANT EXECUTE ON FUNCTION {function} TO {by_hand}")
        fetch(session, upgrade)

        with contextlib.closing(db.connect(True, user=producer)) as writer:
            assert fetch(writer, "INSERT INTO t DEFAULT VALUES; SELECT lastval()") == [(500,)]
        with contextlib.closing(db.connect(True, user=by_hand)) as writer:
            fetch(writer, "INSERT INTO t (secret) VALUES ('s'), (repeat(E'\\x01', 10))")
        assert db.value("SELECT count(*) FROM acemq.outbox") == 3
