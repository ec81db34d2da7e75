"""What happens while messages are handled.  None of it is a message's fault, so each must take effect exactly once, in
its only attempt, and with the types and settings that were committed before it was sent.

A drain runs when the event is over, as an application's test would.
"""

import contextlib
import decimal
import functools
import signal
import time

from checks import await_until
from cluster import fetch
from consuming import WAIT
from handler_findings import Findings, observe
from handler_cases import GROUP
from handler_hosts import DRAINS, await_settled
from permitted_differences import OVERLOAD, READ_ONLY_SESSIONS, is_run

AMOUNT = decimal.Decimal("10.49123")
TYPES = {"integer": 0, "numeric(9, 2)": 2, "numeric(9, 4)": 4, "numeric": 5}  # with the digits that they keep

# {s} is the trial's schema.
HANDLER = """
CREATE OR REPLACE FUNCTION app.{s}(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    by_column {s}.invoices.amount%TYPE := (m.payload -> 'amount')::numeric;
    by_domain {s}.price := (m.payload -> 'amount')::numeric;
BEGIN
    PERFORM nextval('app.{s}_calls'), pg_sleep((m.payload -> 'sleep')::float8);
    PERFORM FROM app.{s}_guard FOR SHARE;
    INSERT INTO app.effects VALUES (m.id, m.attempt, jsonb_build_object(
        'column', by_column::text, 'domain', by_domain::text, 'version', {version},
        'region', concat(current_setting('app.region', true))));
END $$;
"""
OPEN_SCHEMA = "CREATE SCHEMA {0}; GRANT USAGE ON SCHEMA {0} TO " + GROUP + ";"


class Trial:
    """One consumer on every host, and what its next messages are expected to record."""

    def __init__(self, hosts, rng, name, role, batch_size=None):
        self.hosts, self.rng, self.name, self.role = hosts, rng, name, role
        self.serving = [host for host in hosts if host.name not in DRAINS]
        self.findings = Findings()
        self.state = {"column": "integer", "domain": "integer", "version": 1, "region": ""}
        self.expected = {}  # by message id
        for host in hosts:
            host.add_roles([role])
        self.sql(OPEN_SCHEMA.format(name) + "CREATE TABLE {s}.invoices (amount int); CREATE DOMAIN {s}.price AS int;"
                 "CREATE SEQUENCE app.{s}_calls; CREATE TABLE app.{s}_guard AS SELECT 1 AS n;" + HANDLER)
        for host in hosts:
            host.define(name, f"app.{name}(acemq.message)", role, concurrency=2, batch_size=batch_size)
            host.start()
        for host in hosts:
            host.await_state("consuming")

    def sql(self, text, **values):
        for host in self.hosts:
            host.db.sql(text.format(s=self.name, database=host.db.name, version=self.state["version"], **values))

    def send(self, count=4, sleep=0, hosts=None):
        ids = [f"{self.name}_{len(self.expected) + n}" for n in range(count)]
        for host in hosts or self.hosts:
            host.publish(self.name, [{"id": id, "amount": float(AMOUNT), "sleep": sleep} for id in ids])
        amounts = {field: str(round(AMOUNT, TYPES[self.state[field]])) for field in ("column", "domain")}
        self.expected.update({id: (hosts or self.hosts, {**self.state, **amounts}) for id in ids})
        return ids

    def settle(self):
        await_settled(self.hosts, lambda host: [id for id, (hosts, _) in self.expected.items() if host in hosts])

    def run(self, event):
        before = len(self.expected)
        EVENTS[event](self)
        self.send()
        self.settle()
        for host in self.hosts:
            seen = observe(host)
            for message_id, (hosts, state) in list(self.expected.items())[before:]:
                if host in hosts:
                    self.findings.compare(host, {"effects": ["attempt 1"], **state}, seen[message_id],
                                          f"{event}, role: {self.role.set_up}")

    def warm_up(self):
        """Have every session compile the handler."""
        self.send(6, sleep=0.01)
        self.settle()

    def calls(self, host):
        return host.db.value(f"SELECT last_value FROM app.{self.name}_calls")

    def await_calls(self, before, more):
        for host in self.serving:
            await_until(lambda: self.calls(host) >= before[host] + more or has_dead_letters(host), WAIT, host.name, 0.1)


def has_dead_letters(host):
    return host.db.sql("SELECT 1 FROM acemq.dead_letter LIMIT 1")


def await_stop(hosts):
    for host in hosts:
        await_until(lambda: host.db.sql("SELECT 1 FROM acemq.consumers WHERE state = 'stopped'")
                    or has_dead_letters(host), WAIT, f"the consumer stops on {host.name}", 0.1)


# ---- locks ----

def lock(statement, trial):
    """Held until calls have timed out behind it."""
    trial.warm_up()
    before = {host: trial.calls(host) for host in trial.serving}
    trial.sql("SELECT acemq.consumer_alter('{s}', timeout => '1 s')")
    with contextlib.ExitStack() as stack:
        for host in trial.serving:
            fetch(stack.enter_context(contextlib.closing(host.db.connect())), statement.format(s=trial.name))
        trial.send()
        trial.await_calls(before, 4)
        trial.sql("SELECT acemq.consumer_alter('{s}', timeout => '30 s')")


def long_call(trial):
    """Longer than a relay waits for a server that does not answer."""
    trial.sql("SELECT acemq.consumer_alter('{s}', timeout => '2 min')")
    before = {host: trial.calls(host) for host in trial.serving}
    trial.send(1, sleep=35, hosts=trial.serving)
    trial.settle()
    for host in trial.serving:
        trial.findings.compare(host, {"calls": 0}, {"calls": trial.calls(host) - before[host]}, "beside the first")


# ---- migrations ----

# The variable that changes, what is done in advance, and the change itself.
TYPE_CHANGES = {
    "ALTER COLUMN": ("column", "", "ALTER TABLE {s}.invoices ALTER amount TYPE {type}"),
    "renamed column": ("column", "ALTER TABLE {s}.invoices ADD new {type}",
                       "ALTER TABLE {s}.invoices RENAME amount TO old; ALTER TABLE {s}.invoices RENAME new TO amount"),
    "renamed table": ("column", "CREATE TABLE {s}.new (amount {type})",
                      "ALTER TABLE {s}.invoices RENAME TO old; ALTER TABLE {s}.new RENAME TO invoices"),
    "view for the table": ("column", "",
                           "DROP TABLE {s}.invoices; CREATE VIEW {s}.invoices AS SELECT 1::{type} amount"),
    "moved table": ("column", "CREATE TABLE {s}_next.invoices (amount {type})",
                    "DROP TABLE {s}.invoices; ALTER TABLE {s}_next.invoices SET SCHEMA {s}"),
    "renamed schema": ("column",
                       "CREATE TABLE {s}_next.invoices (amount {type}); CREATE DOMAIN {s}_next.price AS {domain}",
                       "ALTER SCHEMA {s} RENAME TO {s}_old; ALTER SCHEMA {s}_next RENAME TO {s}"),
    "renamed domain": ("domain", "CREATE DOMAIN {s}.new AS {type}",
                       "ALTER DOMAIN {s}.price RENAME TO old; ALTER DOMAIN {s}.new RENAME TO price"),
}


@contextlib.contextmanager
def while_it_is(when, trial):
    """Running, paused or stopped.  Only acemq-relay can be stopped."""
    if when == "paused":
        trial.sql("SELECT acemq.consumer_pause('{s}')")
    for host in trial.serving:
        if when == "paused":
            host.await_state("paused")
        elif when == "stopped":
            host.stop()
    yield
    if when == "paused":
        trial.sql("SELECT acemq.consumer_resume('{s}')")
    for host in trial.serving if when == "stopped" else []:
        host.start()


def change_type(how, when, trial):
    variable, preparation, change = TYPE_CHANGES[how]
    new = trial.rng.choice([name for name in TYPES if name != trial.state[variable]])
    trial.sql("DROP SCHEMA IF EXISTS {s}, {s}_next, {s}_old CASCADE;"
              + OPEN_SCHEMA.format("{s}") + OPEN_SCHEMA.format("{s}_next")
              + "CREATE TABLE {s}.invoices (amount {column}); CREATE DOMAIN {s}.price AS {domain};"
              + HANDLER + preparation, type=new, column=trial.state["column"], domain=trial.state["domain"])
    trial.warm_up()
    with while_it_is(when, trial):
        trial.state[variable] = new
        for host in trial.hosts:
            host.db.sql(change.format(s=trial.name, type=new))
        trial.send()


def change_setting(when, trial):
    trial.warm_up()
    with while_it_is(when, trial):
        trial.state["region"] = f"region{len(trial.expected)}"
        trial.sql("ALTER DATABASE {database} SET app.region = {region}", region=trial.state["region"])
        trial.send()
    trial.settle()
    trial.state["region"] = ""
    trial.sql("ALTER DATABASE {database} RESET app.region")


def replace_handler(first, trial):
    trial.warm_up()
    trial.state["version"] += 1
    trial.sql(first + HANDLER)


def add_overload(trial):
    trial.warm_up()
    trial.sql("CREATE FUNCTION app.{s}(m acemq.message, more int = 0) RETURNS int RETURN 1")
    ids = trial.send()
    going_on = [host for host in trial.hosts if is_run(host.name, {OVERLOAD})]
    await_settled(going_on, lambda host: ids)
    await_stop(host for host in trial.serving if host not in going_on)
    trial.sql("DROP FUNCTION app.{s}(acemq.message, int)")


def break_consumer(damage, repair, trial):
    trial.warm_up()
    trial.sql(damage)
    trial.send()
    await_stop(trial.serving if trial.role.attributes != "SUPERUSER" else [])
    trial.sql(repair)


# ---- outages ----

def under_load(action, trial):
    trial.warm_up()
    for host in trial.serving:
        trial.send(20, sleep=0.01, hosts=[host])
        action(host)


def end_backends(host):
    host.db.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
                " WHERE datname = current_database() AND usename = %s", (host.roles[0].name,))


def read_only_spell(trial):
    trial.send(10)
    time.sleep(trial.rng.uniform(0.2, 1))
    trial.send(10)


def read_only_server(trial):
    """As when a provider finds the disk full.  Open sessions follow the setting."""
    clusters = {host.db.cluster for host in trial.serving}
    trial.send(10, sleep=0.01)
    try:
        for cluster in clusters:
            cluster.configure(default_transaction_read_only="on")
        read_only_spell(trial)
    finally:
        for cluster in clusters:
            cluster.configure(default_transaction_read_only=None)


def read_only_sessions(trial):
    """As after a failover: sessions that were opened during the spell stay read-only, and new ones can write."""
    try:
        trial.sql("ALTER DATABASE {database} SET default_transaction_read_only = on")
        for host in trial.serving:
            end_backends(host)
        read_only_spell(trial)
    finally:
        trial.sql("ALTER DATABASE {database} RESET default_transaction_read_only")
    for host in trial.serving:
        if not is_run(host.name, {READ_ONLY_SESSIONS}):
            host.restart_pooler()


WHENS = ["running", "paused", "stopped"]
LONG_CALL = "long call"
EVENTS = {
    "row lock": functools.partial(lock, "UPDATE app.{s}_guard SET n = n"),
    "table lock": functools.partial(lock, "LOCK app.{s}_guard"),
    LONG_CALL: long_call,
    **{f"type: {how}, {when}": functools.partial(change_type, how, when) for how in TYPE_CHANGES for when in WHENS},
    **{f"setting of the database, {when}": functools.partial(change_setting, when) for when in WHENS},
    "replaced handler": functools.partial(replace_handler, ""),
    "recreated handler": functools.partial(replace_handler, "DROP FUNCTION app.{s}(acemq.message);"),
    "new overload": add_overload,
    "missing handler": functools.partial(break_consumer, "ALTER FUNCTION app.{s} RENAME TO {s}_away",
                                         "ALTER FUNCTION app.{s}_away RENAME TO {s}"),
    "revoked handler": functools.partial(break_consumer, "REVOKE ALL ON FUNCTION app.{s} FROM PUBLIC",
                                         "GRANT ALL ON FUNCTION app.{s} TO PUBLIC"),
    "restart: SIGTERM": functools.partial(under_load, lambda host: host.restart(signal.SIGTERM)),
    "restart: SIGKILL": functools.partial(under_load, lambda host: host.restart(signal.SIGKILL)),
    "restart of the pooler": functools.partial(under_load, lambda host: host.restart_pooler()),
    "ended backends": functools.partial(under_load, end_backends),
    "read-only server": read_only_server,
    READ_ONLY_SESSIONS: read_only_sessions,
}
