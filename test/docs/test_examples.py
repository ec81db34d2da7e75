"""The examples of the documentation run as they are written.

The SQL blocks of a page run in order, in one session, in a fresh database that relays to a real broker; a block that
creates the extension comes first. Where plain output follows a block, it is what the block has to print. A block
marked ```sql wait is repeated until it prints that, ```sql fails must fail with it, and ```sql not-run is skipped.

A page also runs on the plain SQL install, as an owner who is no superuser, unless it says "*Managed servers: no". That
leaves out the sections that begin with "*Extension only". A block whose marker ends in `extension` or `plain` runs on that
install alone.
"""

import contextlib
import re

import pytest

from checks import await_empty_outbox
from library_tables import LIBRARY_TABLES
from managed import OWNER, Relay
from page_runner import creates_extension, left_as_it_was, owners_database, run_block, run_page
from pages import PAGES, blocks, blocks_for, files, name_of, text_of

EXCHANGES = ("orders", "shop", "mail", "reports")

# What is there before a page begins.
BEFORE = {"from-a-library": LIBRARY_TABLES}

# These pages are about a test database, which does not send.
NOT_SENDING = ("tenants", "testing")

# These pages send kept messages again.
KEEPING = ("resending", "idempotency")


def move_the_other_rows(page, database):
    """Those of .NET and Go, with the statements for Java and Python, changed as the page says."""
    helper, _, java, python = ["\n".join(block.lines) for block in blocks(page) if re.search("own_headers", "".join(block.lines))]
    database.sql(helper + for_dotnet(java) + python.replace("python_outbox", "go_outbox").replace("exchange_name", "exchange"))
    database.sql("SELECT acemq.outbox_sweep('1 min')")


def for_dotnet(java):
    return (java.replace("java_outbox", "dotnet_outbox").replace("exchange_name", "exchange")
            .replace("message_type", "type").replace("published_at = now()", "published = 1")
            .replace("published_at IS NULL", "published = 0"))


def check_moved(vhost):
    """What was waiting or retired in the tables of the libraries has come, in order, as the library would have sent it."""
    messages = [message for message in vhost.drain("all-orders") if message.routing_key == "k"]
    languages = ("ruby", "java", "python", "dotnet", "go")
    assert [m.properties.message_id for m in messages] == [f"{language}-{n}" for language in languages for n in (2, 3)]
    for message in messages:
        assert message.headers["x-acemq-type"] == "order.placed" and message.headers["x-acemq-correlation"] == "c-1"
        binary = message.properties.message_id == "ruby-3"
        assert message.body == (b"\xac\x01\x02" if binary else b'{"n": 1}')
        assert message.properties.content_type == ("application/octet-stream" if binary else "application/json")
        if "x-tenant" in message.headers:
            assert (message.headers["x-tenant"], message.headers["x-items"], message.headers["x-acemq-version"]) == ("acme", 3, 2)
    assert sum("x-tenant" in message.headers for message in messages) == 6
    assert [m.headers.get("x-acemq-causation") for m in messages[2:4]] == ["a-1", "a-1"]
    assert [m.headers.get("x-region") for m in messages[2:6]] == ["eu", "eu", None, None]


def has_own_test(page):
    return name_of(page).startswith(("README.md", "docs/guide/", "docs/stacks/", "docs/reference/functions.md")) \
        and "frameworks" not in page.stem


def pages_with(kind):
    return [page for page in PAGES if not has_own_test(page) and any(kind(block) for block in blocks(page))]


@pytest.fixture
def virtual_host(broker, page):
    """Empty for a page that declares its topology; the others send to exchanges and queues that exist."""
    vhost = broker.vhost()
    if "acemq.declare_" in text_of(page):
        return vhost
    with vhost.channel() as channel:
        for exchange in EXCHANGES:
            channel.exchange_declare(exchange, "topic", durable=True)
            channel.queue_declare(f"all-{exchange}", durable=True)
            channel.queue_bind(f"all-{exchange}", exchange, "#")
        for queue in ("inbox", "sales"):
            channel.queue_declare(queue, durable=True)
    return vhost


@pytest.fixture
def settings(relay_settings, virtual_host):
    return relay_settings(virtual_host)


def check_sent(database):
    """No message that a reader is told to add is refused by the broker."""
    if database.value("SELECT to_regclass('acemq.outbox')") is None:
        return  # The page ends by uninstalling.
    await_empty_outbox(database, 20, rows="acemq.outbox_pending WHERE not_before IS NULL")
    assert database.value("SELECT count(*) FROM acemq.outbox WHERE attempts > 0") == 0


@contextlib.contextmanager
def read_with_extension(page, cluster, vhost, settings):
    makes_it = any(creates_extension(block) for block in blocks(page))
    given = {} if makes_it or page.stem in NOT_SENDING else settings
    if page.stem in KEEPING:
        given = {**given, "acemq.outbox_retention": "1d"}
    with left_as_it_was(cluster), cluster.database("docs_page", given, () if makes_it else ("acemq",)) as database:
        if page.stem in BEFORE:
            database.sql(BEFORE[page.stem])
        run_page(page, database, vhost, settings)
        yield database


@contextlib.contextmanager
def read_with_plain_install(page, cluster, vhost):
    with owners_database(cluster) as (database, session), contextlib.ExitStack() as serving:
        if page.stem in BEFORE:
            cluster.sql(BEFORE[page.stem], dbname=database.name, user=OWNER)
        if page.stem in KEEPING:
            database.sql("UPDATE acemq.settings SET outbox_retention = '1d'")
        if page.stem not in NOT_SENDING:
            serving.enter_context(Relay(database, vhost, PGUSER=OWNER))
            database.await_state("idle", timeout=60)
        for block in blocks_for(page, "plain"):
            text = "\n".join(block.lines)
            if text.startswith("DROP SCHEMA acemq"):
                serving.close()
            run_block(session, page, block, text)
        yield database


@pytest.mark.parametrize("page, install", [
    pytest.param(page, install, id=f"{name_of(page)}-{install}", marks=marks)
    for page in pages_with(lambda block: block.info.startswith("sql"))
    for install, marks in (("extension", ()), ("plain", pytest.mark.long_only)) if blocks_for(page, install)])
def test_page(install_cluster, virtual_host, settings, page, install):
    with (read_with_plain_install(page, install_cluster, virtual_host) if install == "plain"
          else read_with_extension(page, install_cluster, virtual_host, settings)) as database:
        if page.stem == "from-a-library":
            move_the_other_rows(page, database)
            check_moved(virtual_host)
        check_sent(database)


def test_what_is_not_run():
    """No SQL hides behind another word, and little is left out."""
    left_out = []
    # by the tiers managed, deploy, frameworks and scaling, and by test_recipe_page.py
    run_elsewhere = ("own-relay", "frameworks", "scaling")
    tested_elsewhere = ("UPDATE acemq.settings SET max_attempts", "cron.schedule", "acemq_plain",
                        "consumer_defer('refunds'")
    for page in (page for page in PAGES if page.stem not in run_elsewhere and not has_own_test(page)):
        run = {block.line for install in ("extension", "plain") for block in blocks_for(page, install)}
        for block in blocks(page):
            if block.line not in run and re.match(r"\s*(SELECT|INSERT|UPDATE|DELETE|CREATE|ALTER|BEGIN|WITH)\b", "\n".join(block.lines)):
                assert block.info == "sql not-run", f"{name_of(page)}, line {block.line}"
                if not any(text in "\n".join(block.lines) for text in tested_elsewhere):
                    left_out.append((name_of(page), block.line))
    assert len(left_out) <= 4, left_out


def test_no_example_casts_a_jsonb_subscript():
    """That cast fails on a quoted number, and keeps the quotes of a text.  The same holds for the operator ->."""
    field = r"""(?<!ARRAY)\[('[^']*'|\d+)\]"""
    cast = re.compile(rf"{field}\)?\s*::|CAST\s*\([^()]*{field}\s+AS\b|[-#]>\s*'[^']*'\)\s*::", re.I)
    examples = [path for path in files("examples/*/**/*.*") if path.suffix in (".sql", ".js", ".mjs", ".ts", ".py")
                and not {"node_modules", "site-packages"} & set(path.parts)]
    assert [(name_of(path), line) for path in [*PAGES, *examples, *files("dev/demo")]
            for line in text_of(path).splitlines() if cast.search(line)] == []
