"""A SECURITY DEFINER function runs none of its caller's code, which the type of an argument could bring along."""

import contextlib

import psycopg2
import pytest

from cluster import fetch
from consuming import role

pytestmark = [pytest.mark.both_installs, pytest.mark.quick]


def test_a_definer_function_takes_only_built_in_types_and_acemqs_own(db):
    """All polymorphic types are pseudo-types, and so are record and "any"."""
    arguments = db.sql("""
        SELECT p.oid::regprocedure::text, t.oid::regtype::text,
               typtype <> 'p' AND typnamespace IN ('pg_catalog'::regnamespace, 'acemq'::regnamespace)
        FROM pg_proc p JOIN pg_type t ON t.oid = ANY (proargtypes)
        WHERE pronamespace = 'acemq'::regnamespace AND prosecdef""")
    assert len(arguments) > 20 and [row for row in arguments if not row[2]] == []


def test_the_check_of_a_callers_domain_runs_as_the_caller(db):
    with role(db, "consumer") as name, contextlib.closing(db.connect(True, user=name)) as session:
        fetch(session, """
            CREATE FUNCTION pg_temp.note() RETURNS boolean LANGUAGE plpgsql
                AS $$ BEGIN RAISE NOTICE 'checked as %', current_user; RETURN true; END $$;
            CREATE TYPE pg_temp.pair AS (a int, b int);
            CREATE DOMAIN pg_temp.checked AS pg_temp.pair CHECK (pg_temp.note())""")
        calls = fetch(session, """
            SELECT format('SELECT %s(%s)', oid::regproc, (
                SELECT string_agg('NULL::' || CASE type::regtype::text WHEN 'anyelement' THEN 'pg_temp.checked'
                                                                      WHEN 'anyarray' THEN 'pg_temp.checked[]'
                                                                      ELSE type::regtype::text END, ', ')
                FROM unnest(proargtypes) type))
            FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace AND has_function_privilege(oid, 'EXECUTE')
                           AND proargtypes::oid[] && '{anyelement, anyarray}'::regtype[]::oid[]""")
        for (call,) in [*calls, ("SELECT NULL::pg_temp.checked",)]:
            with contextlib.suppress(psycopg2.Error):
                fetch(session, call)
        assert {notice.split()[-1] for notice in session.notices if "checked as" in notice} == {name}
