"""Strict deploys that endanger no message pass.  No broker is involved."""

import itertools
import json

import psycopg2
import pytest

from deploying import STRICT, application, db_without_broker, deploy, script, service, unbind

db = db_without_broker
pytestmark = pytest.mark.both_installs


def passes(db, statements):
    try:
        db.sql(f"BEGIN; {STRICT} {statements}")
    except psycopg2.errors.ObjectNotInPrerequisiteState:
        return False
    finally:
        db.sql("ROLLBACK")
    return True


@pytest.mark.long_only
def test_a_retired_message_does_not_count_as_waiting(db):
    cases = [(application("old"), application("new"), "outbox_add('', 'old', '1')"),
             (application("old"), application("new"), "schedule_in('1 h', '', 'old', '1')"),
             (application("old"), [], "schedule_in('1 h', 'orders', 'placed', '1')"),
             (service("old"), [*service("old", keys=["paid"]), unbind("old")],
              "outbox_add('orders', 'placed', '1')")]
    for (first, second, message), is_retired in itertools.product(cases, [False, True]):
        retire = f"UPDATE acemq.outbox SET retired_at = now() WHERE {is_retired}"
        statements = f"{script(*first)}; SELECT acemq.{message}; {retire}; {script(*second)}"
        assert passes(db, statements) == is_retired, message


@pytest.mark.long_only
def test_consumers_on_a_headers_exchange_are_duplicates_only_if_a_message_reaches_both(db):
    """The expected result comes from trying every message."""
    def takes(binding, message):
        match = binding["x-match"]
        hits = [message[key] == value for key, value in binding.items()
                if key != "x-match" and (match.endswith("-with-x") or not key.startswith("x-"))]
        return all(hits) if match.startswith("all") else any(hits)

    def tenant(n, arguments):
        return [f"declare_queue('q{n}')", f"bind('q{n}', 'h', '', '{json.dumps(arguments)}')",
                f"consumer_define('c{n}', 'q{n}', 'handle')"]

    bindings = [{"x-match": match, **headers}
                for match in ("all", "all-with-x", "any-with-x")
                for headers in ({"x-tenant": "a"}, {"x-tenant": "b"}, {"x-tenant": "b", "kind": "a"})]
    bindings.append({"x-match": "all-with-x", "kind": "b"})
    messages = [{"x-tenant": tenant, "kind": kind} for tenant in "ab" for kind in "ab"]
    for pair in itertools.combinations(bindings, 2):
        overlap = any(all(takes(binding, message) for binding in pair) for message in messages)
        file = script("declare_exchange('h', 'headers')", *tenant(0, pair[0]), *tenant(1, pair[1]))
        assert passes(db, file) == (not overlap), pair


def test_the_unbind_of_one_tenant_does_not_wait_for_the_binding_of_another(db):
    deploy(db, "declare_exchange('h', 'headers')")
    for matches in itertools.product(["all", "all-with-x"], repeat=2):
        pair = [json.dumps({"exchange": "h", "routing_key": "", "arguments": {"x-match": match, "x-tenant": tenant}})
                for match, tenant in zip(matches, "ab")]
        assert db.value("SELECT acemq._bindings_overlap(%s, %s)", pair) == ("all" in matches)
