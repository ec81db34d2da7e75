"""The plain SQL install and acemq-relay, used by roles that are not superusers."""

import contextlib
import functools
import os
import signal
import subprocess

import processes
from checks import await_until
from cluster import Cluster, Database, bin_dir

OWNER = "plain_owner"
OPERATOR = "plain_relay"
SESSION_SETTINGS = ("owner", "deploy_strict", "state_auto_refresh", "traceparent", "tracestate")

install = "extension"  # of the running test: see install_rule.py


@functools.cache
def program():
    """Beside the server's programs after `make install`; on the PATH from the Debian package."""
    path = os.path.join(bin_dir(), "acemq-relay")
    return path if os.path.exists(path) else "acemq-relay"


@functools.cache
def script():
    """With ACEMQ_TEST_DROP_HINTS in the environment, the notifications for acemq-relay never reach it."""
    text = subprocess.check_output([program(), "sql"], text=True)
    if os.environ.get("ACEMQ_TEST_DROP_HINTS"):
        assert text.count("NOTIFY acemq_relay") == 1
        return text.replace("NOTIFY acemq_relay", "NOTIFY nobody")
    return text


@functools.cache
def usage():
    return subprocess.check_output([program(), "--help"], text=True)


def create_roles(cluster):
    for role in (OWNER, OPERATOR):
        if not cluster.sql("SELECT 1 FROM pg_roles WHERE rolname = %s", (role,)):
            cluster.sql(f"CREATE ROLE {role} LOGIN")


def _install_script():
    return script() + f"SELECT acemq.grant_access('{OPERATOR}', 'operator')"


class PlainDatabase(Database):
    """A plain SQL install.  If it needs a relay, the test starts one."""

    is_plain = True

    def serve(self, role):
        """Only a ServedDatabase starts a process for the role's consumers."""

    def configure(self, **settings):
        left = self.store_settings(settings)
        assert not left, f"there is no relay to take {left}"

    def store_settings(self, settings):
        """Make the settings that the database holds, and return those of the program.  Give values their units."""
        columns = self.value("SELECT to_jsonb(s) FROM acemq.settings s")
        stored = {name: value for name, value in settings.items() if name in columns}
        assignments = []
        for name, value in stored.items():
            given = f"pg_size_bytes(%({name})s)" if name.endswith(("_size", "_threshold")) else f"%({name})s"
            assignments.append(f"{name} = {'DEFAULT' if value in (None, -1, '-1') else given}")
        if stored:
            self.sql("UPDATE acemq.settings SET " + ", ".join(assignments), {key: str(stored[key]) for key in stored})
        self._set_for_sessions({name: value for name, value in settings.items() if name in SESSION_SETTINGS})
        return {name: value for name, value in settings.items() if name not in (*stored, *SESSION_SETTINGS)}


@contextlib.contextmanager
def plain_database(cluster, name, install=True, kind=PlainDatabase):
    """A database of OWNER, who has run the script in it."""
    if not cluster.has_template("plain_template"):  # which keeps the roles from being dropped
        create_roles(cluster)
    database = kind(cluster, name)
    try:
        if install and cluster.use_templates:
            cluster.copy_template(cluster.template("plain_template", _install_script(), OWNER), name, "plain", OWNER,
                                  "UPDATE acemq.settings SET origin = DEFAULT, lock_seed = DEFAULT")
        else:
            cluster.sql(f"CREATE DATABASE {name} OWNER {OWNER}")
            if install:
                cluster.sql(_install_script(), dbname=name, user=OWNER)
        yield database
    finally:
        database.drop()


def installed_database(cluster, name, install):
    """A context manager for a database with that install and no broker."""
    return plain_database(cluster, name) if install == "plain" else cluster.database(name)


class Relay:
    """`acemq-relay run` or `consume` for a database and a virtual host, as a context manager."""

    def __init__(self, database, vhost, *arguments, executable=None, command="run", **environment):
        self.argv = [executable or program(), command, *arguments]
        directory = processes.new_dir("relay")
        self.environment = {"PATH": os.environ["PATH"], **database.cluster.environment(database.name),
                            "PGUSER": OPERATOR, "ACEMQ_URL": vhost and vhost.url(password=vhost.broker.password),
                            "ACEMQ_ALIVE_FILE": os.path.join(directory, "alive"), **environment}
        self.log = os.path.join(directory, "log")
        self.process = None

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        ended_by_itself = self.process is not None and self.process.poll() is not None
        self.stop(signal.SIGKILL)
        assert not ended_by_itself, self.logged()

    def start(self):
        self.process = processes.spawn(self.argv, None, "/", self.log, self.environment, signal.SIGKILL)

    def stop(self, number=signal.SIGTERM):
        """Its exit status."""
        process, self.process = self.process, None
        if process is None:
            return None
        process.send_signal(number)
        return process.wait(60)

    @contextlib.contextmanager
    def frozen(self):
        self.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def logged(self):
        return processes.tail(self.log)

    def await_log(self, text):
        await_until(lambda: text in self.logged(), 60, lambda: f"{text!r} in {self.logged()}")

    def call(self, *arguments):
        """Another command in the same environment."""
        return subprocess.run([self.argv[0], *arguments], env=self.environment, capture_output=True, text=True,
                              timeout=60)


class ServedDatabase(PlainDatabase):
    """A plain SQL install with the processes that take the worker's place.  They write to the server's log."""

    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        self.vhost = None
        self.relays = {}  # by role
        self.environment = {}
        self.options = {}  # the settings that are not environment variables

    def serve(self, role):
        """Have a process for this role's consumers.  The first one also sends."""
        if role in self.relays:
            return
        if self.relays:
            self.cluster.sql("SELECT acemq.grant_access(%s, 'consumer')", (role,), self.name)
        relay = self.relays[role] = Relay(self, self.vhost, command="consume" if self.relays else "run", PGUSER=role)
        relay.log = self.cluster.log
        self._start(relay)

    def restart_worker(self, timeout=15):
        """Kill and start the processes.  As in the extension, that cancels the running handlers."""
        for relay in self.relays.values():
            relay.stop(signal.SIGKILL)
        self.sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity"
                 " WHERE datname = current_database() AND starts_with(application_name, 'acemq');"
                 "UPDATE acemq.consumer_reports SET handlers = -1; DELETE FROM acemq.relays")
        for relay in self.relays.values():
            self._start(relay)
        await_until(lambda: self.status()["state"] != "starting", timeout, "another relay has begun")

    def configure(self, **settings):
        for relay in self.relays.values():
            relay.stop()
        for name, value in self.store_settings(settings).items():
            if name in ("relay", "poll_interval"):
                self.options[name] = value
            else:
                variable = "ACEMQ_" + name.upper()
                assert variable in usage(), f"the plain SQL install has no setting {name}"
                self.environment[variable] = "" if value is None else str(value)
        self._start_again()

    reload = configure

    def _start(self, relay):
        relay.environment.update(self.environment)
        if relay.environment["ACEMQ_URL"] and self.options.get("relay") != "off":
            if relay.argv[1] == "run":
                relay.argv[2:] = [f"--poll-interval={self.options.get('poll_interval') or '20ms'}", "--lease=1s"]
            relay.start()

    def _start_again(self):
        before = self.value("SELECT ARRAY(SELECT name FROM acemq.relays)")
        for relay in self.relays.values():
            self._start(relay)
        if any(relay.process for relay in self.relays.values()):
            begun = ("SELECT 1 FROM acemq.relays, acemq._fence() WHERE name <> ALL (%s)"
                     " AND (status ->> 'state' <> 'starting' OR paused OR fenced)")
            await_until(lambda: self.sql(begun, (before,)), 60, "another relay has begun")

    def relay_pid(self):
        return next(iter(self.relays.values())).process.pid

    def kill_relay(self):
        """Unlike restart_worker(), this leaves the leases and reports of the dead processes."""
        for relay in self.relays.values():
            relay.stop(signal.SIGKILL)
        self._start_again()

    def drop(self):
        with contextlib.ExitStack() as stack:
            stack.callback(super().drop)
            while self.relays:
                stack.push(self.relays.popitem()[1])


@contextlib.contextmanager
def served_database(cluster, name, vhost, **settings):
    """Consumers run as the superuser unless they name a role, as with the extension's `db`."""
    with plain_database(cluster, name, kind=ServedDatabase) as database:
        database.vhost = vhost
        if settings:
            database.configure(**settings)
        database.serve("postgres")
        yield database


def new_cluster(settings=None):
    """A Cluster for the install of the running test."""
    return Cluster(settings, preload=None if install == "plain" else "acemq")


@contextlib.contextmanager
def relaying_database(cluster, name, vhost=None, on=None, **settings):
    """Like the fixture `db`, with settings as for configure().  Without a virtual host or a `url`, nothing relays.

    A fixture that several tests share must name the install, as `on`.
    """
    settings = {setting.removeprefix("acemq."): value for setting, value in settings.items()}
    if vhost:
        secret = cluster.secret_file("broker-password", vhost.broker.password + "\n")
        settings = {"url": vhost.url(), "password_file": secret, **settings}
    with (served_database(cluster, name, vhost, **settings) if (on or install) == "plain" else
          cluster.database(name, {f"acemq.{setting}": value for setting, value in settings.items()})) as database:
        database.vhost = vhost
        yield database


def current_status(db):
    """acemq.status, with all that the relay has done so far.  acemq-relay's next report may be on its way."""
    for _ in range(2 if db.is_plain else 0):
        now = db.value("SELECT clock_timestamp()")
        await_until(lambda: db.sql("SELECT 1 FROM acemq.relays WHERE seen_at > %s", (now,)), 30, "the relay reports")
    return db.status()
