"""Each printed recipe commits a row and its message together, or neither.

The program around a recipe places four sales, and prints "failed TOTAL" for each error.  The total 10 commits.  The
database refuses the commit of 20, and the message of 30.  For 40, the program itself fails or rolls back after it has
added the message.  It also leaves one timer, for DUE.
"""

import datetime
import json
import re

import pytest

from stacks import Project, cases

pytestmark = [pytest.mark.long_only, pytest.mark.parametrize("orm", cases("ORMS"), ids=lambda orm: orm.name)]

DUE = datetime.datetime(2040, 1, 15, 12, tzinfo=datetime.timezone.utc)

FAULTS = r"""
    CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'refused by the test'; END $$;
    CREATE CONSTRAINT TRIGGER refuse AFTER INSERT ON sales INITIALLY DEFERRED FOR EACH ROW
        WHEN (NEW.total = 20) EXECUTE FUNCTION refuse();
    CREATE TRIGGER refuse BEFORE INSERT ON acemq.outbox FOR EACH ROW
        WHEN (NEW.exchange = 'orders' AND encode(NEW.body, 'escape') ~ '"total": ?30\M') EXECUTE FUNCTION refuse();
    CREATE TABLE ordering_keys (key text);
    CREATE FUNCTION note_key() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
    AS $$ BEGIN INSERT INTO public.ordering_keys VALUES (NEW.ordering_key); RETURN NEW; END $$;
    CREATE TRIGGER note_key BEFORE INSERT ON acemq.outbox FOR EACH ROW
        WHEN (NEW.exchange = 'orders') EXECUTE FUNCTION note_key()
"""

_built = {}  # for both installs


@pytest.fixture
def place_sales(orm, sales, tmp_path_factory):
    """Runs a recipe, and returns the program's output and the messages that the broker got."""
    def run(recipe):
        if (orm.name, recipe) not in _built:
            project = Project(tmp_path_factory.mktemp("orm"))
            project.connect(sales)
            _built[orm.name, recipe] = project, orm.build(project, recipe)
        project, command = _built[orm.name, recipe]
        project.connect(sales)
        sales.sql(FAULTS)
        output = project.run("export TZ=America/Chicago\n" + command)
        sales.sql("SELECT acemq.outbox_sweep('60 s')")
        return output, sales.vhost.drain("billing")

    return run


def test_a_row_commits_only_with_its_message(orm, sales, place_sales):
    output, messages = place_sales(orm.recipe)
    assert re.findall(r"^failed (\d+)", output, re.M) == ["20", "30", "40"], output
    assert sales.sql("SELECT id, total FROM sales") == [(1001, 10)]
    assert sales.value("SELECT last_value FROM sales_id_seq") == 1004, "a sale failed before its row was written"
    (message,) = messages
    assert json.loads(message.body).items() >= {"id": 1001, "total": 10, "revision": 1}.items()
    assert (message.routing_key, message.properties.message_id) == ("order.placed", "placed-1001")
    assert sales.sql("TABLE ordering_keys") == [("sale-1001",)]
    assert message.properties.content_type == "application/json"
    assert sales.sql("SELECT not_before, jsonb_typeof(convert_from(body, 'UTF8')::jsonb) FROM acemq.outbox"
                     " WHERE routing_key = 'reminders'") == [(DUE, "object")]


def test_a_skipped_write_announces_nothing(orm, sales, place_sales):
    """To a driver, this trigger looks like ON CONFLICT DO NOTHING."""
    sales.sql("""CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
                 CREATE TRIGGER skip BEFORE INSERT ON sales FOR EACH ROW EXECUTE FUNCTION skip()""")
    output, messages = place_sales(orm.recipe)
    assert sales.value("SELECT last_value FROM sales_id_seq") == 1004, output
    assert messages == sales.sql("TABLE acemq.outbox") == []


def test_a_call_outside_the_transaction_is_noticed(orm, sales, place_sales):
    """The faults part a row from its message, so the test above would fail for such a recipe."""
    output, messages = place_sales(orm.moved_out(orm.recipe))
    written = {total for (total,) in sales.sql("SELECT total FROM sales")}
    sent = {json.loads(message.body)["total"] for message in messages}
    assert 10 in written & sent and written != sent, output
