"""What monitoring/ ships, with the programs that it is for: the exporter's queries, the alerts, the dashboard."""

import contextlib
import json
import math
import os
import re
import subprocess
import threading
import urllib.error

import jsonschema
import pytest
import yaml

import consuming
import ladder
import managed
import processes
from checks import await_until
from watchers import MONITORING, Exporter, Prometheus, SqlExporter, get, impatient, read

HERE = os.path.dirname(os.path.abspath(__file__))

# These go on changing when nothing happens.
MOVING = re.compile(r"\.(age|lag|lag\.p\d+|processes)$|skipped\.")
NOT_IN_PLAIN = re.compile(r"acemq_(saga|request|replay|pipeline)_|lag_sum|(added|overtaken|purged|blocked_seconds)_total")


def prometheus_name(name):
    return re.sub(r"[^A-Za-z0-9_]", "_", name)


@contextlib.contextmanager
def load(db):
    """Messages to three destinations and one that has no queue, until the block ends."""
    over = threading.Event()

    def run():
        with contextlib.closing(db.connect(autocommit=True)) as connection, connection.cursor() as cursor:
            while not over.wait(0.02):
                cursor.execute("SELECT acemq.outbox_add('orders', 'order.' || n % 3, '1') FROM generate_series(1, 30) n")

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


def test_files_are_sound():
    rules = os.path.join(MONITORING, "alerts.yaml")
    checked = subprocess.run(["promtool", "check", "rules", rules], check=False, capture_output=True, text=True)
    assert checked.returncode == 0, checked.stdout + checked.stderr
    for group in yaml.safe_load(read("alerts.yaml"))["groups"]:
        for rule in (rule for rule in group["rules"] if "alert" in rule):
            text = rule["annotations"]["description"]
            assert "acemq.doctor()" in text or rule["alert"] == "AcemqNotWatched", f"{rule['alert']} does not say what to do"


@pytest.mark.long_only
def test_alerts_on_queues_fire_and_clear():
    """The rules as shipped, with their real durations."""
    checked = subprocess.run(["promtool", "test", "rules", os.path.join(HERE, "queue_alerts.yaml")], check=False,
                             capture_output=True, text=True)
    assert checked.returncode == 0, checked.stdout + checked.stderr


def test_every_metric_is_exported(shop, prometheus):
    """Each row of acemq.metrics is a series with that value; names and labels are the view's."""
    before = shop.status()["published"]
    with load(shop):
        published = 'sum(acemq_outbox_total{outcome="published"})'
        first = await_until(lambda: prometheus.value(published), 30, "messages are counted")
        await_until(lambda: (prometheus.value(published) or 0) > first, 30, "and go on being counted")
        await_until(lambda: (prometheus.value(f"sum(rate(acemq_outbox_total{{outcome='published'}}[5s]))") or 0) > 1, 30, "as a rate")
        lags = [await_until(lambda p=p: prometheus.value(f"acemq_outbox_lag_{p}"), 30, p) for p in ("p50", "p95", "p99")]
    assert 0 < lags[0] <= 60 and lags == sorted(lags)
    shop.sql("SELECT acemq.outbox_sweep('60 s')")
    await_until(lambda: shop.status()["published"] - before == shop.vhost.count(shop.queue), 30, shop.status)
    await_same_as_view(shop, prometheus)


@pytest.mark.long_only
def test_sql_exporter(shop, source):
    """With the relabelling that the page gives; an alert covers the stale values after a failed query."""
    (job,) = yaml.safe_load(re.search(r"```yaml\n(.*?)```", read("README.md"), re.S)[1])["scrape_configs"]
    with SqlExporter(source) as exporter, \
            Prometheus(exporter.port, impatient(read("alerts.yaml")), job["metric_relabel_configs"]) as prometheus:
        await_same_as_view(shop, prometheus)
        prometheus.await_quiet("AcemqNotWatched")
        shop.sql("REVOKE SELECT ON acemq.metrics FROM prometheus")
        try:
            prometheus.await_firing("AcemqNotWatched")
        finally:
            shop.sql("GRANT SELECT ON acemq.metrics TO prometheus")


def await_same_as_view(shop, prometheus):
    def differences():
        found = []
        for name, labels, value in shop.sql("SELECT name, labels, value FROM acemq.metrics"):
            labels = ",".join(f'{prometheus_name(key)}={json.dumps(text)}' for key, text in labels.items())
            shown = prometheus.value(f'{prometheus_name(name)}{{datname="shop",{labels}}}')
            if shown is None or not (MOVING.search(name) or shown == pytest.approx(value)):
                found.append((name, labels, value, shown))
        return found

    await_until(lambda: not differences(), 30, lambda: f"the same in Prometheus as in the view: {differences()}", 0.5)


def test_more_databases_of_one_server(install_cluster, install, source):
    """With the options that the page gives; and what it warns of is as it says."""
    line = re.search(r"ARGS='.*(--auto-discover-databases) (--include-databases=)billing,stock'", read("README.md"))
    with managed.installed_database(install_cluster, "billing", install) as billing:
        for statements in re.findall(r"```sql\n(.*?)```", read("README.md"), re.S):
            billing.sql(statements)
        with Exporter(source, line[1], line[2] + "billing") as exporter:
            metrics = get(exporter.url("/metrics"))
        assert set(re.findall(r'acemq_outbox_pending{datname="(\w+)"', metrics)) == {"shop", "billing"}
        with Exporter(f"{source},{source.replace('/shop?', '/billing?')}") as exporter, pytest.raises(urllib.error.HTTPError):
            get(exporter.url("/metrics"))


def test_dashboard_is_as_grafana_wants_it():
    """The schema was made from the types that Grafana publishes: see README.md."""
    dashboard = json.loads(read("grafana-dashboard.json"))
    with open(os.path.join(HERE, "grafana-dashboard.schema.json"), encoding="utf-8") as file:
        jsonschema.validate(dashboard, json.load(file))
    numbers = [panel["id"] for panel in dashboard["panels"]]
    assert len(numbers) == len(set(numbers))


def test_every_query_of_the_dashboard_has_data(shop, prometheus):
    dashboard = json.loads(read("grafana-dashboard.json"))
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel["targets"]]
    assert len(queries) > 20
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            series, = re.fullmatch(r"label_values\((.*), \w+\)", variable["query"]["query"]).groups()
            queries.append(series)
    for query in queries:
        query = query.replace("$__rate_interval", "10s").replace("$instance", ".*").replace("$datname", "shop")
        assert "$" not in query
        if shop.is_plain and NOT_IN_PLAIN.search(query):
            assert all(math.isnan(value) for _, value in prometheus.query(query)), query
        else:
            await_until(lambda query=query: prometheus.query(query), 20, f"data for {query}")


@pytest.mark.long_only
def test_old_message(shop, prometheus):
    prometheus.await_quiet()
    shop.sql("SELECT acemq.relay_pause()")
    shop.await_state("paused")
    shop.sql("SELECT acemq.outbox_add('orders', 'order.late', '1')")
    alert = prometheus.await_firing("AcemqMessageTooOld")
    assert "shop" in alert["annotations"]["summary"]
    await_until(lambda: set(prometheus.firing()) == {"AcemqMessageTooOld"}, 30, lambda: str(prometheus.firing()))
    shop.sql("SELECT acemq.relay_resume()")
    prometheus.await_quiet()


@pytest.mark.long_only
def test_held_lane_and_retired_message(shop, prometheus):
    shop.sql("SELECT acemq.outbox_add('orders', 'no queue', '1', message_id => 'bad')")
    prometheus.await_firing("AcemqLaneHeld")
    assert "AcemqMessagesRetired" not in prometheus.firing()
    shop.configure(max_attempts=1)
    try:
        alert = prometheus.await_firing("AcemqMessagesRetired", 60)
        assert alert["annotations"]["summary"].startswith("1 messages of shop")
        shop.sql("SELECT acemq.outbox_discard('bad', 'test')")
        prometheus.await_quiet()
    finally:
        shop.configure(max_attempts=None)
    shop.await_state("idle", "relaying")


@pytest.mark.long_only
def test_scheduler_not_consuming(shop, prometheus):
    ladder.await_consuming(shop)
    prometheus.await_quiet()
    with contextlib.ExitStack() as stack:
        ladder.consume_alone(shop, stack)
        prometheus.await_firing("AcemqSchedulerNotConsuming")
        await_until(lambda: set(prometheus.firing()) == {"AcemqSchedulerNotConsuming"}, 30, lambda: str(prometheus.firing()))
    ladder.await_consuming(shop)
    prometheus.await_quiet()


@pytest.mark.long_only
def test_alerts_of_the_receiving_side(shop, prometheus):
    await_until(lambda: prometheus.query("acemq_messages_dead_lettered_total"), 30, "the counter is scraped")
    prometheus.await_quiet("AcemqMessagesSetAside")  # it fires once for the dead letters of the fixture
    consuming.publish(shop, b"not JSON", "echo", content_type="application/json")
    assert prometheus.await_firing("AcemqMessagesSetAside")["labels"]["outcome"] == "parked"
    assert prometheus.await_firing("AcemqDeadLettersWaiting")["labels"]["queue"] == "echo.parked"
    shop.vhost.drain("echo.parked")
    # A scrape that times out ends the alert too, but only until the next one.
    await_until(lambda: prometheus.value('acemq_queue_messages{queue="echo.parked"}') == 0, 60, "the queue is empty")
    prometheus.await_quiet("AcemqDeadLettersWaiting")
    consuming.publish(shop, 1, "rows")
    assert prometheus.await_firing("AcemqDeadLettersWaiting")["labels"]["consumer"] == "rows"
    shop.sql("SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters")
    shop.sql("""SELECT acemq.consumer_create('lost', 'no such queue', 'work'), acemq.declare_exchange('orders', 'fanout');
                SELECT acemq.consumer_define('stray', 'other', 'work');
                UPDATE acemq.consumer SET queue = 'rows' WHERE name = 'stray' -- as 1.5.0 could store it""")
    alerts = ("AcemqConsumerNotConsuming", "AcemqDeclarationRefused", "AcemqMessagesAstray")
    for alert in alerts:
        prometheus.await_firing(alert, 60)
    shop.sql("SELECT acemq.consumer_drop('lost'), acemq.consumer_drop('stray'), acemq.undeclare('exchange', 'orders')")
    prometheus.await_quiet("AcemqMessagesSetAside", "AcemqDeadLettersWaiting", *alerts)


@pytest.mark.long_only
@pytest.mark.extension_only("the plain SQL install has no sagas")
def test_alerts_of_sagas(shop, prometheus):
    shop.sql("INSERT INTO broken VALUES (true)")
    run = shop.value("SELECT acemq.saga_start('trip', '{}')")
    shop.sql("""CREATE FUNCTION stall(jsonb) RETURNS void LANGUAGE plpgsql AS 'BEGIN PERFORM FROM fixed; END';
                SELECT acemq.saga_define('bug', '[{"name": "a", "action": "stall"}]'), acemq.saga_start('bug', '{}')""")
    shop.sql("""CREATE FUNCTION divide(jsonb) RETURNS void LANGUAGE plpgsql AS 'BEGIN PERFORM 1 / 0; END';
                SELECT acemq.saga_define('zero', '[{"name": "a", "action": "divide"}]');
                SELECT acemq.saga_start('zero', '{}') FROM generate_series(1, 10)""")
    alerts = ("AcemqSagaUnresolved", "AcemqSagaStalled", "AcemqSagaFailing")
    for alert in alerts:
        prometheus.await_firing(alert, 60)
    shop.sql("DELETE FROM broken; CREATE TABLE fixed (); SELECT acemq.consumer_resume('saga:zero')")
    shop.sql("SELECT acemq.saga_retry(%s)", (run,))
    prometheus.await_quiet(*alerts)


def test_not_relaying(shop, prometheus):
    """No broker where the relay looks for it."""
    shop.configure(url=shop.vhost.url(port=processes.free_ports(1)[0]))
    shop.await_state("disconnected")
    alert = prometheus.await_firing("AcemqNotRelaying")
    await_until(lambda: "disconnected" in prometheus.firing()["AcemqNotRelaying"]["annotations"]["summary"], 30, lambda: str(alert),
                ignoring=(KeyError,))
    assert "AcemqSchedulerNotConsuming" not in prometheus.firing()
    shop.configure(url=shop.vhost.url())
    shop.await_state("idle", "relaying")
    prometheus.await_quiet("AcemqNotRelaying")


def test_nobody_watches(exporter, prometheus):
    """The last one: the exporter does not come back."""
    prometheus.await_quiet("AcemqNotWatched")
    exporter.stop()
    prometheus.await_firing("AcemqNotWatched")
