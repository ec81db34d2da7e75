"""A role sees and handles the held messages of just those consumers whose dead letters it sees."""

import json

import pytest

from cluster import fetch
from consuming import call, role
from failures import error_of
from held_orders import ORDERED, await_held, create_handler, row_id, send

pytestmark = pytest.mark.both_installs

SPY = """CREATE FUNCTION pg_temp.spy(text) RETURNS boolean LANGUAGE plpgsql COST 0.0001
         AS $$ BEGIN RAISE NOTICE 'saw %', $1; RETURN true; END $$"""


def seen(session):
    return [[name for (name,) in fetch(session, f"SELECT message_id FROM acemq.{view} ORDER BY 1")]
            for view in ("dead_letters", "held_messages")]


def test_each_role_sees_its_own(db):
    create_handler(db, "1a", "2a")
    with role(db, "consumer") as ours, role(db, "consumer") as theirs, role(db, "operator") as operator, \
            role(db, "producer") as producer:
        for name, owner, messages in ("ours", ours, "1a 1b"), ("theirs", theirs, "2a 2b"):
            db.vhost.declare(name)
            call(db, "consumer_define", name, name, "handle", json.dumps(ORDERED | {"run_as": owner}))
            send(db, messages, name)
        await_held(db, "1a 2a", "1b 2b")
        session = db.connect(True, user=ours)
        assert seen(session) == [["1a"], ["1b"]]
        assert seen(db.connect(True, user=operator)) == [["1a", "2a"], ["1b", "2b"]]
        assert error_of(fetch, db.connect(True, user=producer), "TABLE acemq.held_messages").pgcode == "42501"

        fetch(session, SPY)
        fetch(session, "SELECT FROM acemq.held_messages WHERE pg_temp.spy(message_id)")
        assert [notice.split()[-1] for notice in session.notices] == ["1b"]
        problems = dict(fetch(session, "SELECT name, problem FROM acemq.consumers"))
        assert "card declined" in problems["ours"] and problems["theirs"].startswith("shown only to")
        for statement in ("dead_letter_retry(%s)", "dead_letter_retry(%s, '1')", "dead_letter_discard(%s)"):
            assert error_of(fetch, session, f"SELECT acemq.{statement}", (row_id(db, "2b"),)).pgcode == "42501"
        assert error_of(fetch, session, "SELECT acemq.consumer_resume('theirs')").pgcode == "42501"

        # The rows outlive their consumers, and stay with their roles.
        db.sql("SELECT acemq.consumer_drop('ours'), acemq.consumer_drop('theirs')")
        assert seen(session) == [["1a"], ["1b"]]
        assert fetch(session, "SELECT acemq.dead_letter_discard(id) FROM acemq.held_messages") == [(True,)]
        session.close()
