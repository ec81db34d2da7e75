"""Every check of the doctor reaches the alerts, through a gauge that cannot break a scrape."""

import pathlib
import re
import subprocess

import pytest
import yaml

from checks import await_until
from cluster import fetch
from consuming import call, role
from doctor import await_clean_doctor, documented
from managed import installed_database, new_cluster
from watchers import MONITORING, TOP, read

RULES = {rule["alert"]: rule for rule in yaml.safe_load(read("alerts.yaml"))["groups"][0]["rules"] if "alert" in rule}
PAGES, TICKETS = documented("Pages"), documented("Tickets")
GAUGE = "SELECT labels ->> 'check', value FROM acemq.metrics WHERE name = 'acemq.doctor.failing'"
IDLE = 'acemq_relay_in_state{state="idle"}'
DISCONNECTED = 'acemq_relay_in_state{state="disconnected"}'

# The checks whose rule reads another metric, which has this value during the incident.
OTHER_METRICS = {
    **dict.fromkeys(["library preloaded", "worker", "relay"], {'acemq_relay_in_state{state="starting"}': 1}),
    "identity": {'acemq_relay_in_state{state="fenced"}': 1}, "broker": {DISCONNECTED: 1},
    "backlog": {"acemq_outbox_oldest_age": 400}, "held lanes": {"acemq_outbox_held_age": 200},
    "retired messages": {"acemq_outbox_retired": 1}, "dead letters": {"acemq_dead_letters": 1},
    "topology": {"acemq_topology_refused": 1}, "sagas": {"acemq_saga_unresolved": 1},
    "stalled sagas": {"acemq_saga_stalled": 1}, "failing sagas": {"acemq_saga_failing": 1}}

# These checks are in both tables.  A second gauge says whether they are critical.
GRADED = {"held keys": "acemq_held_keys", "awaited releases": "acemq_held_awaiting",
          "postponed keys": "acemq_held_postponed"}


def graded_metrics(check, is_critical):
    if check not in GRADED:
        return {}
    return {GRADED[check]: 1, GRADED[check] + "_critical": int(is_critical),
            "acemq_dead_letters": int(check == "held keys")}


def failing(*checks):
    return {f'acemq_doctor_failing{{check="{check}"}}': 1 for check in checks}


def incident(series, minutes, *alerts):
    """A case for promtool: after so long, one alert fires whose name is among `alerts`, or none."""
    def count(pattern):
        return {"expr": f'count(ALERTS{{alertstate="firing", alertname=~"{pattern}"}})', "eval_time": f"{minutes}m",
                "exp_samples": [{"labels": "{}", "value": 1}] if alerts else []}

    return {"name": str(series), "interval": "1m", "promql_expr_test": [count(".+"), count("|".join(alerts))],
            "input_series": [{"series": name, "values": f"{value}x{minutes}"}
                             for name, value in {IDLE: 0, **series}.items()]}


def evaluate(directory, cases, every):
    path = directory / "cases.yaml"
    path.write_text(yaml.safe_dump({"rule_files": [f"{MONITORING}/alerts.yaml"], "evaluation_interval": every,
                                    "tests": cases}))
    result = subprocess.run(["promtool", "test", "rules", path], capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr


def checks_in_the_source():
    """Some have a row only under a condition."""
    top = pathlib.Path(TOP)
    paths = [*top.glob("sql/*/monitoring/*.sql"), *top.glob("sql/upgrade/functions/*.sql")]
    source = "".join(path.read_text() for path in paths)
    functions = re.findall(r"(?:RETURNS SETOF acemq._check|FUNCTION acemq.doctor\(\) RETURNS).*?\$\$;", source, re.S)
    return set(re.findall(r"(?:SELECT |_verdict\()'([\w ]+)'", "".join(functions)))


def test_every_check_has_a_rule_or_a_reason(tmp_path):
    assert PAGES.keys() | TICKETS.keys() == checks_in_the_source() and PAGES.keys() & TICKETS.keys() == GRADED.keys()
    for table, severity, every in (PAGES, "critical", "5m"), (TICKETS, "warning", "1h"):
        cases = []
        for check, cell in table.items():
            alerts = re.findall(r"`(\w+)`", cell)
            assert alerts or (table is TICKETS and cell.startswith("none, because ")), check
            assert all(RULES[alert]["labels"]["severity"] == severity for alert in alerts), check
            minutes = 5 if table is PAGES else 360 if check == "old snapshots" else 60
            series = failing(check) | OTHER_METRICS.get(check, {}) | graded_metrics(check, table is PAGES)
            cases.append(incident(series, minutes, *alerts))
        evaluate(tmp_path, cases, every)
    assert [alert for alert in RULES if alert not in read("README.md")] == []


@pytest.mark.both_installs
def test_the_doctor_gives_each_finding_the_severity_of_its_rules(db):
    """No database can fail all checks at once, so the view gets the doctor's rows from the test.

    test_key_alarms.py has the checks whose severity depends on their finding.
    """
    def severities(failing_checks):
        db.sql("""CREATE OR REPLACE FUNCTION acemq.doctor()
                  RETURNS TABLE ("check" text, ok boolean, detail text, hint text)
                  LANGUAGE sql AS $$ SELECT name, name <> ALL (%s), '', '' FROM unnest(%s) name $$""",
               (sorted(failing_checks), sorted(of_rules)))
        return dict(db.sql('SELECT "check", severity FROM acemq.checks WHERE severity IS NOT NULL'))

    call(db, "relay_pause")
    # The doctor has this check only once the relay has reported its scheduler.
    await_until(lambda: db.sql("""SELECT FROM acemq.doctor() WHERE "check" = 'scheduler'"""))
    with role(db, "operator") as operator:
        rows = fetch(db.connect(True, user=operator), 'SELECT "check", ok, severity FROM acemq.checks')
    assert [name for name, *_ in rows] == [name for (name,) in db.sql('SELECT "check" FROM acemq.doctor()')]
    assert {("not paused", False, "warning"), ("identity", True, None)} <= set(rows)

    of_rules = {check: min((RULES[alert]["labels"]["severity"] for alert in re.findall(r"`(\w+)`", cell)),
                           default="warning")
                for check, cell in (PAGES | TICKETS).items() if check not in GRADED}
    unpaused = {check: severity for check, severity in of_rules.items() if check != "not paused"}
    assert severities(unpaused) == unpaused
    assert severities(of_rules) == of_rules | {"broker": "warning", "consumers": "warning"}


def test_every_check_leads_to_a_case_of_the_troubleshooting_page():
    """test/docs checks that the links lead somewhere."""
    page = pathlib.Path(TOP, "docs/operating/troubleshooting.md").read_text()
    table = page.split("## Find your case\n")[1].split("\n## ")[0]
    cases = [(check, case) for checks, case in re.findall(r"^\| (`.*?) \| (.*) \|$", table, re.M)
             for check in re.findall("`(.*?)`", checks)]
    assert sorted(check for check, _ in cases) == sorted(checks_in_the_source())
    assert [check for check, case in cases if "](" not in case] == []


@pytest.mark.long_only
def test_an_incident_has_one_alert_and_routine_has_none(tmp_path):
    stopped, paused = 'acemq_consumer_in_state{state="stopped"}', 'acemq_relay_in_state{state="paused"}'
    evaluate(tmp_path, [
        incident(failing("broker", "consumers", "scheduler", "sending") | {DISCONNECTED: 1}, 30, "AcemqNotRelaying"),
        incident(failing("consumers", "queue backlog") | {stopped: 1}, 30, "AcemqConsumerNotConsuming"),
        incident(failing("backlog", "locks", "sending") | OTHER_METRICS["backlog"], 30, "AcemqMessageTooOld"),
        incident(failing("not paused", "broker", "consumers", "scheduler") | {paused: 1}, 30),
        incident(failing("old snapshots"), 180),
        incident({}, 20, "AcemqDoctorSilent"),
        incident({'acemq_doctor_failing{step="broker"}': 0}, 20, "AcemqDoctorSilent")], every="5m")


def history(series, *moments):
    """A case with a value every five minutes.  Each moment has its minutes, and the names of all alerts that fire."""
    series = {IDLE: "0x40", 'acemq_doctor_failing{check="identity"}': "0x40", **series}
    return {"name": str(series), "interval": "5m",
            "input_series": [{"series": name, "values": values} for name, values in series.items()],
            "promql_expr_test": [
                {"expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": f"{minutes}m",
                 "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in names]}
                for minutes, *names in moments]}


def for_half_an_hour(*series):
    return dict.fromkeys(series, "1x6 0x30")


def saga_runs(saga="s", **outcomes):
    return {f'acemq_saga_run_total{{saga="{saga}", outcome="{name}"}}': values for name, values in outcomes.items()}


PAUSED, WAITING = 'acemq_relay_in_state{state="paused"}', 'acemq_consumer_in_state{state="waiting"}'
[NOT_PAUSED], [SCHEDULER] = failing("not paused"), failing("scheduler")
COUNTED = ["3x3 53x30", "_x4 50x30"]  # the second has counted before its first scrape
HISTORIES = {
    "malformed messages": [history({"acemq_schedule_malformed_total": values},
                                   (25, "AcemqScheduledMessagesDropped"), (45,)) for values in COUNTED],
    "copied dead letters": [history({f'acemq_consume_total{{queue="{queue}", outcome="acked"}}': values
                                     for queue in ("app", "app.dlq")},
                                    (25, "AcemqDeadLettersConsumed"), (45,)) for values in COUNTED],
    "acemq.relay is off": [
        history(for_half_an_hour(PAUSED, WAITING, *failing("consumers")) | {NOT_PAUSED: "0x40"},
                (10, "AcemqConsumerNotConsuming"), (35,)),
        history(for_half_an_hour(PAUSED, WAITING, NOT_PAUSED, *failing("consumers")), (30,)),
        history(for_half_an_hour(PAUSED, WAITING), (30,))],
    "no connection for declarations": [
        history(for_half_an_hour(*failing("topology")), (15, "AcemqMessagesHeldUp"), (35,))],
    "no counts": [history(for_half_an_hour(*failing("dead letters", "queue backlog", "unread queues")),
                          (20, "AcemqQueuesNotCounted"), (35,))],
    "a circling message beside a backlog": [
        history(for_half_an_hour(SCHEDULER, 'acemq_queue_messages{queue="q"}'),
                (20, "AcemqMessagesHeldUp", "AcemqBacklogNotShrinking"), (45,))],
    "schedulers take turns": [
        history({SCHEDULER: "1 0 0 " * 10}, (20, "AcemqMessagesHeldUp")) | {"interval": "1m"},
        history({SCHEDULER: "1 1 0x30"}, (10,), (15,)) | {"interval": "1m"}],
    "compensated runs": [
        history(saga_runs(complete="900x40", compensated="_x15 70x25") | saga_runs("other", complete="0+500x40"),
                (70,), (85, "AcemqSagaMostlyCompensated"), (145,)),
        history(saga_runs(complete="0+50x12 600x14 650+50x12", compensated="0+1x12 60+50x14 760x12"),
                (60,), (130, "AcemqSagaMostlyCompensated"), (155,)),
        history(saga_runs(complete="0+30x40", compensated="0+70x40"), (30,), (120,)),
        history(saga_runs(compensated="0+1x40"), (30,), (120,))]}


@pytest.mark.long_only
@pytest.mark.parametrize("name", HISTORIES)
def test_an_alert_fires_and_clears(tmp_path, name):
    evaluate(tmp_path, HISTORIES[name], every="5m")


@pytest.mark.long_only
def test_no_database_mutes_another(tmp_path):
    def case(label, ours, theirs, *alerts):
        return history(for_half_an_hour(*(name.replace("}", f', {label}="{place}"}}')
                                          for place, names in (("a", ours), ("b", theirs)) for name in names)),
                       (20, *alerts))

    pairs = [([WAITING], [PAUSED, NOT_PAUSED], "AcemqConsumerNotConsuming"),
             (failing("consumers"), [PAUSED, NOT_PAUSED, WAITING], "AcemqConsumerFailing"),
             (failing("locks"), [PAUSED, NOT_PAUSED], "AcemqMessagesHeldUp"),
             ([IDLE], [NOT_PAUSED], "AcemqDoctorSilent")]
    labels = ["instance", "server", "host", "datname"]
    evaluate(tmp_path, [case(label, *pair) for label in labels for pair in pairs], every="5m")
    assert set(re.findall(r"\b(?:on|by) \((.*?)\)", read("alerts.yaml"))) == {", ".join(labels)}


def grant_metrics(db, name):
    db.sql("".join(re.findall("GRANT .*", read("README.md"))).replace("prometheus", name))


@pytest.mark.both_installs
def test_the_gauge_follows_the_doctor_and_costs_no_other_metric(db):
    def names():
        return {name for (name,) in fetch(scraper, "SELECT name FROM acemq.metrics")}

    await_clean_doctor(db)
    with role(db) as name:
        grant_metrics(db, name)
        scraper = db.connect(True, user=name, options="-c statement_timeout=30s -c default_transaction_read_only=on")
        gauge = fetch(scraper, GAUGE)
        assert gauge == db.sql('SELECT "check", 0 FROM acemq.doctor()')
        assert dict(gauge).keys() <= checks_in_the_source()
        call(db, "relay_pause")
        assert dict(fetch(scraper, GAUGE))["not paused"] == 1

        others = names() - {"acemq.doctor.failing"}
        db.sql("SELECT pg_advisory_lock(1)")
        for fault in "1 / 0", "pg_advisory_lock(1)":
            db.sql("CREATE OR REPLACE FUNCTION acemq._check_deploys() RETURNS SETOF acemq._check"
                   f" LANGUAGE plpgsql AS 'BEGIN PERFORM {fault}; END'")
            assert names() == others


@pytest.mark.parametrize("has_endpoint", [False, pytest.param(True, marks=pytest.mark.long_only)])
def test_a_standby_has_the_other_metrics(install, has_endpoint):
    with new_cluster() as primary, installed_database(primary, "shop", install) as db:
        if has_endpoint:
            db.sql("SELECT acemq.consumer_define('billing', 'billing', 'acemq.endpoint')")
        db.sql("CREATE ROLE watcher LOGIN")
        grant_metrics(db, "watcher")
        standby = new_cluster()
        try:
            standby.copy_of(primary)
            names = {name for (name,) in standby.sql("SELECT name FROM acemq.metrics", dbname="shop", user="watcher")}
        finally:
            standby.destroy()
    assert "acemq.relay.in.state" in names and "acemq.doctor.failing" not in names
