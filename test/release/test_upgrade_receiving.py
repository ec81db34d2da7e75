"""What 0.2.0 and later releases stored works under this version, updated in place or restored from its dump.

dumps/VERSION.sql was written by that release's library and pg_dump (make_dump.py).
"""

import io
import json
import re

import pika
import pytest

from checks import await_until
from consuming import publish_all
from history import COMMITS, oldest_and_previous, previous_in_gate
from make_dump import DUMPS, PRIVILEGE_SETS, SETS_SINCE_0_2_0, client, create_roles, run_script
from prepared import prepared_database
from upgraded import DUE, GRANTS, as_role, check_consumer_roles, check_returns, check_stores, connect_to, received
from upgrades import offer

pytestmark = pytest.mark.extension_only("it tests ALTER EXTENSION UPDATE or the extension's dumps")

RELEASES = list(COMMITS)[1:]


@pytest.fixture(scope="module")
def own_cluster(server):
    offer(server, *RELEASES)
    with server.cluster(settings={"timezone": "UTC"}) as cluster:
        create_roles(cluster)
        yield cluster


@pytest.fixture(params=previous_in_gate(RELEASES))
def release(request):
    return request.param


@pytest.fixture
def shop(own_cluster, release, how):
    """Fenced in every case, since the rows come from the dump."""
    def prepare(db):
        if how != "restored":
            db.sql("CREATE EXTENSION acemq VERSION %s", (release,))
        run_script(db, DUMPS / f"{release}.sql")
        if how == "updated":
            db.sql("ALTER EXTENSION acemq UPDATE")
        else:  # as the manual asks, since the dump has no grants on what is new
            for access in PRIVILEGE_SETS + SETS_SINCE_0_2_0:
                db.sql("SELECT acemq.grant_access(%s, %s)", (f"had_{access}", access))

    with prepared_database(own_cluster, "shop", f"{release} {how}", prepare) as db:
        yield db


both_ways = pytest.mark.parametrize("how", ["updated", "restored"])


@both_ways
def test_rows_are_unchanged(shop, release):
    dump = (DUMPS / f"{release}.sql").read_text()
    tables = re.findall(r"^COPY (acemq\.(?!identity).*?) FROM stdin;\n(.*?)^\\\.", dump, re.S | re.M)
    assert len(tables) == {"0.2.0": 10, "0.3.0": 11, "0.4.0": 11, "0.5.0": 13, "1.1.0": 16,
                           "1.1.1": 16, "1.2.0": 17, "1.2.1": 17, "1.3.0": 18, "1.4.0": 19,
                           "1.5.0": 19, "2.0.0": 20, "2.1.0": 23, "3.0.0": 24, "4.0.0": 25}.get(release, 15)
    for table, rows in tables:
        stored = io.StringIO()
        shop.connect().cursor().copy_expert(f"COPY {table} TO STDOUT", stored)
        assert rows or (release, table.split()[0]) == ("4.0.0", "acemq.schema_guard"), "only 3.0.0 fills that table"
        assert sorted(stored.getvalue().splitlines()) == sorted(rows.splitlines()), table


@both_ways
@pytest.mark.parametrize("release", oldest_and_previous(RELEASES))
def test_unfinished_work_is_finished_once(shop, broker):
    shop.sql("TRUNCATE effects")
    vhost = connect_to(broker, shop)
    vhost.declare("ledger", x_queue_type="stream", x_max_age="30D")
    publish_all(shop, [(n, {"message_id": f"entry-{n}", "headers": {"x-acemq-id": f"entry-{n}"}}) for n in (1, 2, 3)],
                "ledger")
    as_role(shop, "had_operator", "SELECT acemq.relay_resume()")
    as_role(shop, "had_consumer", "SELECT acemq.consumer_resume(name) FROM acemq.consumers WHERE name !~ '^state:'")
    as_role(shop, "had_producer", "SELECT acemq.outbox_add('invoices', 'invoice.due', to_jsonb(id), message_id => id)"
                                  " FROM unnest('{handled,new}'::text[]) id")

    def effects():
        return shop.sql("SELECT what, payload, attempt FROM effects WHERE who = 'had_consumer' ORDER BY 1, 2")

    expected = [("billing", "new", 1), ("billing", "retried", 2), ("ledger", 3, 1), ("reserve", {"order": 2}, None),
                ("ship", {"order": 1, "paid": True}, None), ("ship", {"order": 2, "paid": True}, None)]
    await_until(lambda: effects() == expected, 90, lambda: f"{effects()}; {shop.sql('TABLE consumer_health')}")
    assert shop.sql("SELECT state FROM runs WHERE name = 'checkout'") == [("complete",)] * 2
    assert received(vhost, len(DUE)).keys() == DUE


@pytest.mark.long_only
@both_ways
@pytest.mark.parametrize("release", oldest_and_previous(RELEASES[RELEASES.index("0.5.0"):]))
def test_a_dead_letter_a_move_and_a_stalled_run_go_on(shop, broker):
    assert shop.sql("SELECT key FROM runs WHERE problem LIKE '%permission denied%'") == [("stalled",)]
    connect_to(broker, shop)
    shop.sql("GRANT INSERT ON refunds TO had_consumer; SELECT acemq.relay_resume()")
    check_returns(shop)
    await_until(lambda: shop.sql("SELECT state FROM runs WHERE key = 'stalled'") == [("complete",)], 90)
    assert shop.sql("TABLE refunds") == [({"order": 3},)]


@both_ways
@pytest.mark.parametrize("release", oldest_and_previous(RELEASES[RELEASES.index("1.4.0"):]))
def test_a_published_view_goes_on(shop, broker):
    vhost = connect_to(broker, shop)
    vhost.declare("copy", exchange="depots")
    shop.sql("SELECT acemq.relay_resume()")
    shop.sql("INSERT INTO shelves VALUES (2, 2, 'low')")
    (message,) = vhost.drain("copy", 1, timeout=60)
    assert json.loads(message.body).items() >= {"id": 2, "town": "Graz", "shelves": 1}.items()
    assert shop.sql("SELECT * FROM acemq.state_diff('depots', 'depot', 'depot_sizes')") == []


@pytest.mark.long_only
@both_ways
@pytest.mark.parametrize("release", RELEASES[-1:])
def test_an_existing_saga_keeps_each_reply_ahead_of_its_timeout(shop, broker):
    vhost = connect_to(broker, shop)
    vhost.declare("ask")
    shop.sql("""SELECT acemq.relay_resume(), acemq.consumer_pause('saga:checkout'),
                       acemq.consumer_alter('saga:checkout', concurrency => 4);
                SELECT acemq.saga_define('checkout',
                                         '[{"name": "a", "action": {"routing_key": "ask"}, "timeout": "1 h"}]');
                SELECT acemq.saga_start('checkout', '{}', 'race' || n) FROM generate_series(1, 80) n""")
    requests = vhost.drain("ask", 80, 60)
    with vhost.channel() as channel:
        channel.confirm_delivery()
        for request in requests:
            # A large reply takes longer to read than the timeout behind it.
            for body, kind in ((str(list(range(5000))), None), ("1", "acemq.saga.timeout")):
                channel.basic_publish("", request.properties.reply_to, body, pika.BasicProperties(
                    "application/json", correlation_id=request.properties.correlation_id, type=kind))
    shop.sql("SELECT acemq.consumer_resume('saga:checkout')")
    states = "SELECT DISTINCT state FROM acemq.sagas WHERE key LIKE 'race%'"
    await_until(lambda: ("running",) not in shop.sql(states), 60)
    assert shop.sql(states) == [("complete",)]


@both_ways
@pytest.mark.parametrize("release", oldest_and_previous(RELEASES))
def test_roles_and_views_work_as_before(shop):
    check_stores(shop)
    assert as_role(shop, "had_producer", "SELECT place_order(2)") == [("order-2",)]
    for source in ("status", "metrics", "outbox_pending", "consumers", "topology", "sagas", "doctor()"):
        assert as_role(shop, "had_operator", f"SELECT * FROM acemq.{source}"), source
    for view in ("relay_health", "waiting", "consumer_health", "declared", "runs", "numbers", "findings"):
        assert shop.sql(f"TABLE {view}"), view
    as_role(shop, "had_topology", "SELECT acemq.declare_queue('more'), acemq.bind('more', 'invoices', '#')")
    as_role(shop, "had_consumer", "SELECT acemq.consumer_create('more', 'more', 'note')")
    as_role(shop, "had_producer", "SELECT acemq.saga_start('checkout', '{}', 'third')")
    dump = client(shop, "pg_dump", "--username=had_backup", "--exclude-table=public.*")
    assert "invoices -> more" in dump and "third" in dump


@pytest.mark.parametrize("how", ["updated"])
@pytest.mark.parametrize("release", oldest_and_previous(RELEASES))
def test_roles_get_the_new_functions_of_their_sets(shop):
    for access in PRIVILEGE_SETS + SETS_SINCE_0_2_0:
        shop.sql(f"DROP ROLE IF EXISTS gets_{access}; CREATE ROLE gets_{access}")
        as_role(shop, "had_admin", f"SELECT acemq.grant_access('gets_{access}', '{access}')")
        assert set(shop.sql(GRANTS, (f"had_{access}",))) == set(shop.sql(GRANTS, (f"gets_{access}",))), access


@pytest.mark.long_only
@both_ways
@pytest.mark.parametrize("release", ["0.5.0"])
def test_roles_manage_consumers_and_sagas_as_before(shop):
    check_consumer_roles(shop)
    as_role(shop, "had_consumer", """
        SELECT acemq.consumer_seek('ledger', 'next'), acemq.saga_define('g', '[{"name": "a", "action": "ship"}]')""")
    assert shop.value("SELECT run_as FROM acemq.consumer WHERE name = 'saga:g'") == "had_consumer"
    as_role(shop, "had_consumer", "SELECT acemq.saga_drop('g')")
    assert shop.sql("SELECT FROM acemq.saga WHERE name = 'g'") == []
