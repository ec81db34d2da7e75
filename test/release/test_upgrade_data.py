"""What 0.1.0 stored works under this version, updated in place or restored from its dump.

dumps/0.1.0.sql was written by that release's library and pg_dump (make_dump.py).
"""

import io
import re

import pytest

from checks import await_until
from make_dump import DUMPS, PRIVILEGE_SETS, client, create_roles, run_script
from upgraded import DUE, GRANTS, as_role, check_stores, connect_to, received
from upgrades import offer

pytestmark = pytest.mark.extension_only("it tests ALTER EXTENSION UPDATE or the extension's dumps")

DUMP = DUMPS / "0.1.0.sql"


@pytest.fixture(scope="module")
def own_cluster(server):
    offer(server, "0.1.0")
    with server.cluster(settings={"timezone": "UTC"}) as cluster:
        create_roles(cluster)
        yield cluster


@pytest.fixture
def empty(own_cluster):
    with own_cluster.database("shop", extensions=()) as db:
        yield db


@pytest.fixture
def old(empty):
    """The objects and rows of 0.1.0 under the new library, as after the restart."""
    empty.sql("CREATE EXTENSION acemq VERSION '0.1.0'")
    (identity,) = empty.sql("SELECT * FROM acemq.identity")
    run_script(empty, DUMP)
    # The dump marked it as a copy; it stands for the original.
    empty.sql("DELETE FROM acemq.identity; INSERT INTO acemq.identity VALUES (%s, %s, %s)", identity)
    return empty


@pytest.fixture
def updated(old):
    old.sql("ALTER EXTENSION acemq UPDATE")
    return old


@pytest.fixture
def restored(empty):
    run_script(empty, DUMP)
    empty.sql("SELECT acemq.relay_resume()")
    return empty


@pytest.fixture(params=["updated", "restored"])
def shop(request):
    return request.getfixturevalue(request.param)


def test_rows_are_unchanged(shop):
    tables = re.findall(r"^COPY (acemq\.(?!identity).*?) FROM stdin;\n(.*?)^\\\.", DUMP.read_text(), re.S | re.M)
    assert len(tables) == 5
    for table, rows in tables:
        stored = io.StringIO()
        shop.connect().cursor().copy_expert(f"COPY {table} TO STDOUT", stored)
        assert rows and sorted(stored.getvalue().splitlines()) == sorted(rows.splitlines()), table


def test_messages_are_sent(shop, broker):
    vhost = connect_to(broker, shop)
    messages = received(vhost, len(DUE))
    assert messages.keys() == DUE
    assert messages["order-1"].body == b'{"id": 1}'
    assert bytes(shop.value("SELECT acemq.claim_check_decode(%s)", (messages["checked"].body,))) == b"\1\2\3\4"
    full = messages["all-options"]
    assert (full.body, full.properties.content_type, full.properties.priority) == (b"\0\xff", "image/png", None)
    assert (full.properties.expiration, full.properties.reply_to) == ("3600000", "answers")
    assert full.headers.items() >= {"tenant": "Zürich", "items": 3, "x-acemq-version": 2, "ordering-key": "k"}.items()

    assert shop.sql("SELECT message_id, attempts FROM stuck") == [("retired", 1)]
    assert as_role(shop, "had_operator", "SELECT acemq.outbox_release('retired')") == [(True,)]
    as_role(shop, "had_producer", "SELECT place_order(2)")
    assert received(vhost, 2).keys() == {"retired", "order-2"}
    await_until(lambda: shop.sql("SELECT message_id FROM waiting") == [("later",)], 30, "only the future one waits")
    assert shop.value("SELECT failed FROM relay_health") == 0


def test_stores_answer_as_before(shop):
    check_stores(shop)


def test_the_operator_monitors_as_before(shop):
    for source in ("status", "metrics", "outbox_pending", "outbox_retired", "doctor()"):
        assert as_role(shop, "had_operator", f"SELECT * FROM acemq.{source}"), source


def test_the_backup_role_dumps_after_the_update(updated):
    assert "all-options" in client(updated, "pg_dump", "--username=had_backup", "--exclude-table=public.*")


def test_granting_again_completes_a_restored_set(restored):
    """A dump holds grants on the objects that 0.1.0 had."""
    restored.sql("SELECT acemq.grant_access('had_backup', 'backup')")
    assert "all-options" in client(restored, "pg_dump", "--username=had_backup", "--exclude-table=public.*")


def test_a_restored_dump_is_fenced(empty, broker):
    run_script(empty, DUMP)
    vhost = connect_to(broker, empty)
    empty.await_state("fenced", timeout=60)
    assert vhost.count("events") == 0


def test_roles_get_the_new_functions_of_their_sets(old):
    """Exactly what grant_access gives now, and nothing is taken away."""
    before = {access: set(old.sql(GRANTS, (f"had_{access}",))) for access in PRIVILEGE_SETS}
    old.sql("ALTER EXTENSION acemq UPDATE")
    for access in PRIVILEGE_SETS:
        old.sql(f"CREATE ROLE gets_{access}; SELECT acemq.grant_access('gets_{access}', '{access}')")
        after = set(old.sql(GRANTS, (f"had_{access}",)))
        assert before[access] <= after == set(old.sql(GRANTS, (f"gets_{access}",))), access
    assert as_role(old, "had_producer", "SELECT acemq.outbox_add_bytes('e', 'k', 'x', message_id => 'b')") == [("b",)]


@pytest.mark.long_only
def test_grants_are_dumped_after_the_update(updated, tmp_path):
    """pg_dump leaves out privileges that it takes for the extension's own: those set in an update script."""
    client(updated, "pg_dump", "-f", tmp_path / "dump.sql")
    with updated.cluster.database("second", extensions=()) as second:
        run_script(second, tmp_path / "dump.sql")
        for access in PRIVILEGE_SETS:
            assert set(second.sql(GRANTS, (f"had_{access}",))) == set(updated.sql(GRANTS, (f"had_{access}",))), access


def test_the_update_opens_nothing_else(old):
    """Neither default privileges nor a part of a set, granted by hand, reach the new objects."""
    old.sql("CREATE ROLE by_hand; GRANT EXECUTE ON FUNCTION acemq.relay_pause, acemq.version TO by_hand;"
            " GRANT EXECUTE ON FUNCTION acemq.partition TO PUBLIC;"
            " ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO by_hand;"
            " ALTER DEFAULT PRIVILEGES GRANT ALL ON ROUTINES TO by_hand")
    old.sql("ALTER EXTENSION acemq UPDATE")
    assert set(old.sql(GRANTS, ("by_hand",))) == {("acemq.relay_pause()", "EXECUTE"), ("acemq.version()", "EXECUTE")}
    assert old.sql("SELECT proname FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace"
                   " AND has_function_privilege('public', oid, 'EXECUTE')") == [("partition",)]
