"""The printed recipe of each migration tool, with the real tool, from the first migration to a reset."""

import contextlib
import re

import pytest

import history
from checks import await_until
from cluster import Database
from consuming import await_consumer, call
from manual import code_block, edited
from stacks import GENERAL_PAGE, TABLES, cases

pytestmark = [pytest.mark.long_only, pytest.mark.timeout(1800), pytest.mark.usefixtures("relay"),
              pytest.mark.parametrize("tool", cases("TOOLS"), ids=lambda tool: tool.name)]

TRY_BEGIN = code_block(GENERAL_PAGE, containing="deploy_try_begin").strip()
LENIENT = "SET LOCAL acemq.deploy_strict = off;"
SUBSCRIBERS = """PERFORM acemq.declare_queue('shipping'), acemq.bind('shipping', 'orders', 'order.placed'),
    acemq.declare_queue('audit'), acemq.consumer_define('audit', 'audit', 'bill_badly');"""
BAD_HANDLER = "CREATE FUNCTION bill_badly(jsonb) RETURNS void LANGUAGE sql AS 'SELECT';\n"
SEED = """DO $$
    DECLARE sale sales;
    BEGIN
        IF acemq.idempotency_claim('seed') = 'claimed' THEN
            INSERT INTO sales (id, total) VALUES (100, 10) RETURNING * INTO sale;
            PERFORM acemq.outbox_add('orders', 'order.placed', to_jsonb(sale), message_id => 'placed-100');
            PERFORM acemq.idempotency_confirm('seed');
        END IF;
    END $$"""


def migration(tool, project, number, sql):
    project.write({f"db/{number}.sql": sql})
    return tool.migration(project, number, sql)


def with_version(definitions, version):
    """The file for an instance's start, or without a version that for a pipeline."""
    line = edited(TRY_BEGIN, ", 1)", f", {version})") if version else "PERFORM acemq.deploy_begin('shop');"
    (begin,) = re.findall(r"PERFORM acemq.deploy_begin.*?;|IF NOT acemq.deploy_try_begin.*?END IF;", definitions, re.S)
    return definitions.replace(begin, line)


@contextlib.contextmanager
def changed(project, files):
    """The project has these files for a while."""
    before = {name: project.read(name) for name in files if (project.directory / name).exists()}
    project.write(files)
    yield
    for name in files:
        (project.directory / name).unlink()
    project.write(before)


def assert_receives_all(shop):
    """Twenty messages that the development database sends reach its consumer."""
    shop.sql("SELECT acemq.outbox_add('orders', 'order.placed', jsonb_build_object('id', n))"
             " FROM generate_series(1, 20) n")
    await_consumer(shop, "billing", acked=20, max_attempts=3)
    assert shop.value("SELECT count(DISTINCT order_id) FROM invoices") == 20


# ---- one release ----


def check_repair(tool, project, shop):
    """A deploy undoes what another one has changed, and says so."""
    definitions = call(shop, "definitions")
    assert "acemq.deploy_begin('shop')" in definitions and "acemq.bind('billing'" in definitions
    shop.sql(definitions.replace("SELECT * FROM", "SELECT acemq.declare_queue('not in the file'); SELECT * FROM")
             .replace("SELECT acemq.bind(", "SELECT acemq.unbind("))
    assert call(shop, "definitions") != definitions
    output = project.run(tool.deploy)
    assert "WARNING" not in output
    assert "not in the file" in output or "changes" not in tool.prints, output
    assert call(shop, "definitions") == definitions


def check_refusal(tool, project):
    """The deploy fails if it changes the arguments of a queue that the broker has."""
    limited = """queue('billing', arguments => '{"x-max-length": 5}'"""
    with changed(project, {tool.definitions: edited(project.read(tool.definitions), "queue('billing'", limited)}):
        assert "inequivalent arg 'x-max-length'" in project.run(tool.deploy, succeeds=False)


def check_warnings(tool, project, shop):
    """The tool fails with a warning and its hint, or prints them if the file accepts warnings."""
    file = project.read(tool.definitions)
    (line,) = re.findall(r"PERFORM acemq.consumer_define[^;]*;", file)
    doubled = file.replace(line, line + edited(line, '"max_attempts": 3', '"max_attempts": 4'))
    for text, succeeds, attempts in (doubled, False, 3), (edited(doubled, "BEGIN\n", f"BEGIN {LENIENT}\n"), True, 4):
        with changed(project, {tool.definitions: text}):
            output = project.run(tool.deploy, succeeds)
        if "warnings" in tool.prints or not succeeds:
            assert "is defined twice" in output, output
        if "hints" in tool.prints:
            assert "Only the last definition counts" in output, output
        assert shop.value("SELECT max_attempts FROM acemq.consumers") == attempts


@contextlib.contextmanager
def without_superuser(project, shop):
    """The role has the template database of docs/consumers/testing.md instead."""
    with shop.cluster.database("shop_template") as template:
        template.sql("ALTER DATABASE shop_template OWNER TO shop; SELECT acemq.grant_access('shop', 'admin')")
        template.close()
        project.environment["TEST_TEMPLATE"] = template.name
        shop.sql("ALTER ROLE shop NOSUPERUSER CREATEDB")
        yield
        shop.sql("ALTER ROLE shop SUPERUSER")


def check_test_database(tool, project, shop, install):
    """It has the definitions, and neither sends nor takes a message of the development database."""
    needs_template = install == "extension" and tool.takes_template
    with without_superuser(project, shop) if needs_template else contextlib.nullcontext():
        project.run(tool.test_database)
    test = Database(shop.cluster, "shop_test")
    assert call(test, "definitions") == call(shop, "definitions")
    call(test, "outbox_add", "orders", "order.placed", '{"id": 99}')
    assert_receives_all(shop)

    assert test.sql("SELECT payload FROM acemq.test_messages()") == [({"id": 99},)]
    assert test.value("SELECT id FROM acemq.schema_register('order', 'text', 'one')") == 1
    call(test, "test_reset")
    assert test.sql("SELECT * FROM acemq.test_messages()") == []
    assert test.sql("SELECT * FROM invoices") == []
    test.close()


def test_install_and_deploy(tool, project, shop, install):
    tool.set_up(project)
    project.write(migration(tool, project, 2, TABLES))
    project.run(tool.deploy)
    definitions = call(shop, "definitions")
    check_repair(tool, project, shop)
    check_refusal(tool, project)
    check_warnings(tool, project, shop)
    project.run(tool.deploy)
    assert call(shop, "definitions") == definitions
    if tool.test_database:
        check_test_database(tool, project, shop, install)
    else:
        assert_receives_all(shop)


# ---- several releases ----


def install_and_upgrade(tool, project, shop):
    """The history has the previous release's script, and then this one's."""
    script = project.read("db/acemq_install.sql")
    project.write({"db/acemq_install.sql": history.plain_script(history.PREVIOUS).read_text(encoding="utf-8")})
    tool.set_up(project)
    project.write(migration(tool, project, 2, TABLES))
    with changed(project, {tool.definitions: with_version(project.read(tool.definitions), None)}):
        project.run(tool.deploy.replace("acemq.topology_wait('1 min')", "1"))  # The relay is of this release.
    assert call(shop, "version").endswith(history.PREVIOUS)
    project.write(migration(tool, project, 3, script))
    project.run(tool.deploy)
    assert call(shop, "version").endswith(history.this_version())

    functions = "SELECT proname, md5(prosrc) FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace ORDER BY 1, 2"
    by_the_tool = shop.sql(functions)
    shop.cluster.sql(script, dbname=shop.name, user="shop")
    assert by_the_tool == shop.sql(functions), "the tool has changed the script's text"


def check_rollback(tool, project, shop, later_migration):
    good = project.read(tool.definitions)
    bad = edited(edited(good, "'bill'", "'bill_badly'"), "PERFORM acemq.bind(", SUBSCRIBERS + "PERFORM acemq.bind(")

    def handler_after(commands, definitions, version):
        project.write({tool.definitions: with_version(definitions, version if tool.at_start else None)})
        project.run(commands)
        return re.search(r"\bbill(_badly)?\b", call(shop, "definitions"))[0]

    with changed(project, later_migration):
        assert handler_after(tool.deploy, bad, 2) == "bill_badly"
    shop.sql("SELECT acemq.consumer_pause('audit'), acemq.schedule_in('1 h', '', 'shipping', '1')")
    if tool.at_start:
        assert handler_after(tool.deploy, good, 1) == "bill_badly", "an old instance has undone the release"
    roll_back = "export ROLLBACK=yes\n" + (tool.roll_back or tool.deploy)
    project.write({tool.definitions: with_version(good, 3 if tool.at_start else None)})
    output = project.run(roll_back, succeeds=False)
    lines = re.findall(r"SELECT (acemq\.(?:declare_queue|bind)\('shipping'.*?\);)", output)
    pasted = "".join(f"PERFORM {line} " for line in dict.fromkeys(lines))
    assert handler_after(roll_back, edited(good, "PERFORM acemq.bind(", pasted + "PERFORM acemq.bind("), 3) == "bill"
    assert_receives_all(shop)
    assert_seed_takes_effect(shop)

    project.write(later_migration)  # The tool must still know that it has run.
    assert handler_after(tool.deploy, bad, 4) == "bill_badly"
    project.write({tool.definitions: good})


def assert_seed_takes_effect(shop):
    billed = "SELECT 1 FROM invoices WHERE order_id = 100"
    assert not shop.sql(billed)
    shop.sql(SEED)
    await_until(lambda: shop.sql(billed), 60, "the seed's sale has an invoice")


def test_upgrade_roll_back_and_reset(tool, project, shop, install):
    """A superuser upgrades the extension, without the tool."""
    if install == "plain":
        install_and_upgrade(tool, project, shop)
    else:
        tool.set_up(project)
        project.write(migration(tool, project, 2, TABLES))
        project.run(tool.deploy)
    check_rollback(tool, project, shop, migration(tool, project, 4 if install == "plain" else 3, BAD_HANDLER))
    project.run(tool.reset)
    project.run(tool.deploy)
    assert_seed_takes_effect(shop)
