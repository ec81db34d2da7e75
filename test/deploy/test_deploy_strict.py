"""With acemq.deploy_strict, a deploy that would warn fails.  No broker is involved."""

import re

import psycopg2
import pytest

from cluster import fetch
from consuming import call, role
from deploying import STRICT, db_without_broker, deploy, script, service, warnings_of, without_end

db = db_without_broker
pytestmark = [pytest.mark.both_installs, pytest.mark.usefixtures("lenient")]
REFUSED = psycopg2.errors.ObjectNotInPrerequisiteState


def calls_that_warn(db, install):
    calls = [*service("a", timeout="30000"), *service("a")[-1:],
             "outbox_add('orders', 'k', '1', message_id => 'm')",
             "outbox_add('orders', 'k', '2', message_id => 'm')",
             "outbox_add('orders', 'k', '1', message_id => 'm', not_before => now() + '1 day')"]
    if install == "extension":
        db.sql("""SELECT acemq.schema_register('s', 'avro', t) FROM unnest('{\\"int\\", \\"long\\"}'::text[]) t""")
        calls += ["""schema_register('s', 'avro', ' "int"')""",
                  """saga_define('s', '[{"name": "a", "action": {"routing_key": "k"}, "timeout": "5000"}]')"""]
    return calls


def test_the_error_lists_every_warning_and_nothing_changes(db, install):
    deploy(db, *service("old", "old"))
    file = script(*calls_that_warn(db, install))
    before = call(db, "definitions")
    warnings = warnings_of(db, f"BEGIN; {file}; ROLLBACK")
    assert len(warnings) == (7 if install == "extension" else 5), warnings

    # The list does not depend on what the client and the log get.
    quiet = "SET LOCAL client_min_messages = error; SET LOCAL log_min_messages = error;"
    for text in file, quiet + file, without_end(file):
        with pytest.raises(REFUSED) as error:
            db.sql(STRICT + text)
        for warning in warnings[:-1]:
            message, hint = re.search("WARNING:  (.*)", warning)[1], re.search("HINT:  (.*)", warning)[1]
            assert f"\n- {message}.  {hint}" in error.value.diag.message_primary
        assert ("without acemq.deploy_end" in str(error.value)) == (text == without_end(file))
        assert "acemq.deploy_strict = off" in error.value.diag.message_hint
        assert call(db, "definitions") == before and db.sql("TABLE acemq.outbox") == []


@pytest.mark.parametrize("order", [1, -1], ids=["queue first", "consumer first"])
def test_a_low_delivery_limit_only_warns_because_0_9_0_accepted_it(db, order):
    calls = ["""declare_queue('q', arguments => '{"x-delivery-limit": 5}')""",
             """consumer_define('c', 'q', 'handle', '{"ordered_by": "routing_key", "on_error": "stop"}')"""]
    (warning,) = warnings_of(db, STRICT + script(*calls[::order]))
    assert "delivery limit of 5" in warning and "HINT" in warning
    assert db.sql("SELECT name FROM acemq.consumer") == [("c",)]


@pytest.mark.long_only
def test_a_short_retention_is_not_said_to_lack_its_unit(db):
    change = "UPDATE acemq.settings SET " if db.is_plain else f"ALTER DATABASE {db.name} SET acemq."
    for name in ("outbox", "idempotency", "dead_letter", "claim_check", *(() if db.is_plain else ["saga"])):
        for value, count in (("1min", 0), ("10s", 1), ("60s", 0), ("1.5min", 1), ("2min", 0), ("7", 1)):
            file = f"{STRICT} {without_end(script())} {change}{name}_retention = '{value}'; SELECT acemq.deploy_end()"
            warnings = warnings_of(db, file)
            assert len(warnings) == count and all("if you meant seconds" in text for text in warnings), value


def test_only_the_warnings_of_the_deploy_count(db):
    slip = "SELECT acemq.consumer_define('by hand', 'q', 'handle', '{\"timeout\": 5000}');"
    begin, end = without_end(script(*service("a"))), "SELECT acemq.deploy_end();"
    db.sql(f"{script(*service('a') * 2)}; {STRICT} {slip} {script(*service('a'))}; {slip}")
    db.sql(f"BEGIN; {STRICT} {begin} SAVEPOINT s; {slip} ROLLBACK TO s; {end} COMMIT")

    # A caller that ignores the error cannot commit.
    connection = db.connect()
    fetch(connection, f"{begin} {slip} {STRICT} SAVEPOINT s")
    with pytest.raises(REFUSED, match="has no unit"):
        fetch(connection, end)
    fetch(connection, "ROLLBACK TO s")
    with pytest.raises(REFUSED, match="has no unit"):
        connection.commit()


@pytest.mark.long_only
def test_the_values_of_the_setting(db):
    file = script("declare_queue('q')", *["consumer_define('c', 'q', 'handle')"] * 2)
    with role(db, "topology", "consumer") as user:
        db.sql(f"SET ROLE {user}")
        for value in "on", "true", "1", "'YES'", "'t'":
            with pytest.raises(REFUSED):
                db.sql(f"SET acemq.deploy_strict = {value}; {file}")
        for value in "off", "false", "0", "'No'", "DEFAULT":
            db.sql(f"SET acemq.deploy_strict = {value}; {file}")
        for value in "strict", "2", "'o'":
            with pytest.raises(psycopg2.errors.InvalidParameterValue, match='"acemq.deploy_strict" requires a Boolean'):
                db.sql(f"SET acemq.deploy_strict = {value}; SELECT acemq.deploy_begin()")
        deploy(db)


def test_the_hint_overrides_the_setting_in_the_file(db):
    lines = STRICT + without_end(script(*service("a") * 2))
    with pytest.raises(REFUSED) as error:
        db.sql(lines + "SELECT acemq.deploy_end()")
    cure = re.search(r"put (SET .*) just before acemq\.deploy_end", error.value.diag.message_hint)[1]
    db.sql(f"{lines} {cure}; SELECT acemq.deploy_end()")
    assert db.sql("SELECT name FROM acemq.consumer") == [("billing",)]
