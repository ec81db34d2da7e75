"""A throwaway PostgreSQL cluster.

Made by initdb as user postgres, with a socket directory that only that user
and root can enter (the socket trusts whoever reaches it) and one loopback
port that wants a password.  fsync stays on: what we promise is about commits.

May depend on: processes.py, checks.py.
"""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import time

import psycopg2

import processes
from checks import await_until

DEFAULTS = {
    "listen_addresses": "127.0.0.1",
    "max_connections": 60,
    "max_worker_processes": 24,
    "log_line_prefix": "%m [%p] %b %d ",
    "log_checkpoints": "off",
}

# With ACEMQ_TEST_AUDITED in the environment, every server has the modules that providers often preload.
_AUDIT_LIBRARIES = ["pgaudit", "pg_stat_statements", "auto_explain"]
_AUDIT_SETTINGS = {
    "pgaudit.log": "all",
    "pg_stat_statements.track": "all",
    "auto_explain.log_min_duration": "100ms",
    "auto_explain.log_analyze": "on",
    "auto_explain.log_nested_statements": "on",
}

# What an install adds most rows to.
_FILLED_CATALOGS = "pg_attribute, pg_class, pg_constraint, pg_depend, pg_description, pg_proc, pg_rewrite, pg_type"

_WHICH_INSTALL = """SET search_path = pg_catalog;
    SELECT CASE WHEN EXISTS (SELECT FROM pg_extension WHERE extname = 'acemq') THEN 'extension' ELSE 'plain' END
    FROM pg_proc WHERE proname = 'outbox_add' LIMIT 1"""

_STOP_SIGNALS = {"smart": signal.SIGTERM, "fast": signal.SIGINT, "immediate": signal.SIGQUIT}


def bin_dir():
    """Where the programs of the chosen server are: PG_CONFIG decides."""
    pg_config = os.environ.get("PG_CONFIG", "pg_config")
    return subprocess.run([pg_config, "--bindir"], check=True, capture_output=True, text=True).stdout.strip()


def major_version():
    version = subprocess.check_output([os.environ.get("PG_CONFIG", "pg_config"), "--version"], text=True)
    return int(re.search(r"\d+", version).group())


class Cluster:
    """One cluster; use it as a context manager, or call start() and destroy().

    With use_templates, acemq is installed once, and new databases are copies of that template.
    """

    # For install_rule.py: the running test's (cluster, database name), and the installs that were found in them.
    used = set()
    installs_used = set()
    expected_install = None

    def __init__(self, settings=None, preload="acemq", use_templates=False):
        self.user = processes.server_user("postgres")
        self.bin = bin_dir()
        self.directory = processes.new_dir("pg")
        self.data = processes.data_dir(self.directory)
        self.log = os.path.join(self.directory, "log")
        self.sockets = processes.make_dir(os.path.join(self.directory, "s"), self.user, 0o700)
        self.port = None
        self.process = None
        self.server_environment = {}  # beside ours
        self.use_templates = use_templates
        self._templates = set()
        self._copied_installs = {}  # by database
        self.settings = dict(DEFAULTS, shared_preload_libraries=preload or "", **(settings or {}))
        # Where transactions can be prepared, no commit wakes acemq-relay.  See the fixture two_phase.
        self.settings.setdefault("max_prepared_transactions", 20 if preload else 0)
        self.settings["unix_socket_directories"] = self.sockets
        if os.environ.get("ACEMQ_TEST_AUDITED"):
            libraries = ",".join(filter(None, [preload, *_AUDIT_LIBRARIES]))
            self.settings.update(_AUDIT_SETTINGS, shared_preload_libraries=libraries)

    # -- life ---------------------------------------------------------------

    def __enter__(self):
        try:
            self.create()
        except BaseException:
            self.destroy()
            raise
        return self

    def __exit__(self, *_):
        self.destroy()
        # Only a server with assertions logs these.  It restarts after one, which a test may not notice.
        found = re.findall(r"^TRAP: .*|(?:detected write past chunk end|problem in alloc set).*", self.log_since(), re.M)
        assert not found, found

    def create(self):
        """initdb and first start, with another port if somebody took ours."""
        processes.make_dir(self.data, self.user, 0o700)
        self.run("initdb", "-D", self.data, "--encoding=UTF8", "--locale=C.UTF-8", "--username=postgres",
                 "--auth-local=trust", "--auth-host=scram-sha-256", "--no-sync")
        self.first_start()

    def back_up(self, primary, *options):
        """Take a base backup of a running cluster as this one's data."""
        processes.make_dir(self.data, self.user, 0o700)
        self.run("pg_basebackup", "-D", self.data, *options, "-X", "stream", "-c", "fast", "-h", primary.sockets,
                 "-p", str(primary.port), "-U", "postgres")

    def copy_of(self, primary):
        """Base backup of a running cluster as a streaming standby, started."""
        self.back_up(primary, "-R")
        self.first_start()

    def first_start(self):
        for attempt in range(3):
            self.port = processes.free_ports(1)[0]
            self._write_settings()
            try:
                self.start()
                return
            except processes.StartFailed:
                if attempt == 2:
                    raise

    def _write_settings(self):
        lines = [f"{name} = '{value}'\n" for name, value in dict(self.settings, port=self.port).items()]
        path = os.path.join(self.data, "throwaway.conf")
        processes.write_file(path, "".join(lines), self.user, 0o600)
        main = os.path.join(self.data, "postgresql.conf")
        with open(main, "r+", encoding="utf-8") as conf:
            if "throwaway.conf" not in conf.read():
                conf.write("include 'throwaway.conf'\n")

    def start(self, timeout=60):
        """Start and wait until connections are taken."""
        argv = [os.path.join(self.bin, "postgres"), "-D", self.data]
        self.process = processes.spawn(argv, self.user, self.directory, self.log, env=dict(os.environ, **self.server_environment),
                                       death_signal=signal.SIGQUIT)
        deadline = time.monotonic() + timeout
        while not self._answers():
            if self.process.poll() is not None:
                self.process = None
                raise processes.StartFailed(f"postgres ended at start:\n{processes.tail(self.log)}")
            if time.monotonic() > deadline:
                self.kill()
                raise processes.StartFailed(f"postgres not ready in {timeout} s:\n{processes.tail(self.log)}")
            time.sleep(0.05)

    def _answers(self):
        # The server says in its pid file when it takes connections; asking it earlier would only fill its log.
        try:
            with open(os.path.join(self.data, "postmaster.pid"), encoding="ascii") as pid_file:
                lines = pid_file.read().splitlines()
        except FileNotFoundError:
            return False
        if len(lines) < 8 or lines[0] != str(self.process.pid) or lines[7].strip() not in ("ready", "standby"):
            return False
        try:
            self.connect().close()
            return True
        except psycopg2.OperationalError:
            return False

    def stop(self, mode="fast", timeout=60):
        """Stop; the seconds it took.  TimeoutError if it does not (it runs on then)."""
        begun = time.monotonic()
        self.process.send_signal(_STOP_SIGNALS[mode])
        try:
            self.process.wait(timeout)
        except subprocess.TimeoutExpired:
            raise TimeoutError(f"postgres did not stop ({mode}) in {timeout} s:\n{processes.tail(self.log)}") from None
        self.process = None
        return time.monotonic() - begun

    def restart(self, mode="fast"):
        self.stop(mode)
        self.start()

    def crash(self):
        """SIGKILL the postmaster and wait until its children have noticed, as after a power cut."""
        pids = processes.children_of(self.process.pid)
        self.process.kill()
        self.process.wait()
        self.process = None
        left = processes.wait_gone(pids, 15)
        if left:
            raise RuntimeError(f"processes outlived their postmaster: {left}\n{processes.tail(self.log)}")

    def kill(self):
        """The end of everything that is left of this cluster, by process id."""
        if self.process is None:
            return
        pids = processes.children_of(self.process.pid)
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()
        self.process = None
        for pid in processes.wait_gone(pids, 5):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def destroy(self):
        """Stop by all means and delete the data; the log goes with the run directory."""
        if self.running:
            self.note_installs()
            with contextlib.suppress(TimeoutError):
                self.stop("immediate", 10)
        self.kill()
        shutil.rmtree(self.data, ignore_errors=True)

    @property
    def running(self):
        return self.process is not None and self.process.poll() is None

    def ensure_running(self):
        if not self.running:
            self.start()

    @property
    def pid(self):
        return self.process.pid

    @property
    def sanitized(self):
        """Under AddressSanitizer, which holds on to freed memory, the size of a process says nothing."""
        with open(f"/proc/{self.pid}/maps", encoding="utf-8") as maps:
            return "libasan" in maps.read()

    def promote(self):
        self.run("pg_ctl", "promote", "-D", self.data, "-w")

    def take_address_of(self, other):
        """Start at the port and the socket of another cluster.  Both must be stopped."""
        self.port, self.sockets = other.port, other.sockets
        self.settings["unix_socket_directories"] = self.sockets
        self._write_settings()
        self.start()

    # -- talking to it ------------------------------------------------------

    def connect(self, dbname="postgres", autocommit=True, **more):
        """A psycopg2 connection as superuser over the socket."""
        self.used.add((self, dbname))
        return self._connect(dbname, autocommit, **more)

    def _connect(self, dbname="postgres", autocommit=True, **more):
        """Making or dropping another database does not count as a test's use of this one."""
        connection = psycopg2.connect(host=self.sockets, port=self.port, dbname=dbname,
                                      **dict({"user": "postgres"}, **more))
        connection.autocommit = autocommit
        return connection

    def sql(self, query, params=None, dbname="postgres", **more):
        """One statement on a connection of its own; its rows."""
        with contextlib.closing(self.connect(dbname, **more)) as connection:
            return fetch(connection, query, params)

    def environment(self, dbname="postgres"):
        """What libpq programs need to find this cluster."""
        self.used.add((self, dbname))
        return {"PGHOST": self.sockets, "PGPORT": str(self.port), "PGUSER": "postgres", "PGDATABASE": dbname}

    def run(self, program, *arguments, timeout=120):
        """One of the server's programs, as the server's user; its output."""
        return processes.run_as(self.user, [os.path.join(self.bin, program), *arguments], self.directory,
                                env=dict(os.environ, PGUSER="postgres"), timeout=timeout)

    def configure(self, **settings):
        """ALTER SYSTEM and reload; a dot in a name is written as two underscores, None resets."""
        with contextlib.closing(self.connect()) as connection, connection.cursor() as cursor:
            for name, value in settings.items():
                name = name.replace("__", ".")
                if value is None:
                    cursor.execute(f"ALTER SYSTEM RESET {name}")
                else:
                    cursor.execute(f"ALTER SYSTEM SET {name} = %s", (str(value),))
            cursor.execute("SELECT pg_reload_conf()")

    def secret_file(self, name, text):
        """A file that only the server's user can read."""
        return processes.write_file(os.path.join(self.directory, name), text, self.user, 0o600)

    # -- looking at it ------------------------------------------------------

    def backends(self, backend_type, dbname=None):
        """Process ids by pg_stat_activity.backend_type."""
        rows = self.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = %s"
                        " AND (%s::text IS NULL OR datname = %s)", (backend_type, dbname, dbname))
        return [pid for (pid,) in rows]

    def note_installs(self, only=None):
        """Add to installs_used what the used databases have, or only one of them, before that is gone."""
        for name in [name for cluster, name in list(self.used) if cluster is self and only in (None, name)]:
            self.installs_used.update(self._installs_in(name))
            self.used.discard((self, name))

    def _installs_in(self, name):
        """Asking takes a new session, which costs as much as a small test.  A copy of the right template needs none."""
        if self.expected_install and self._copied_installs.get(name) == self.expected_install:
            return [self.expected_install]
        try:
            rows = self.sql(_WHICH_INSTALL, dbname=name, connect_timeout=2, options="-c lock_timeout=100")
        except psycopg2.OperationalError:  # the test has dropped, locked or stopped it
            return []
        return [install for (install,) in rows]

    def log_mark(self):
        """A position in the server log, for log_since()."""
        return os.path.getsize(self.log)

    def log_since(self, mark=0):
        with open(self.log, encoding="utf-8", errors="replace") as log:
            log.seek(mark)
            return log.read()

    # -- databases ----------------------------------------------------------

    @contextlib.contextmanager
    def database(self, name, settings=None, extensions=("acemq",)):
        """A fresh database; `settings` are in force before the first extension is made."""
        settings = settings or {}
        # The server's own settings may change what CREATE EXTENSION does.
        only_our_settings = all(setting.startswith("acemq.") for setting in settings)
        if self.use_templates and tuple(extensions) == ("acemq",) and only_our_settings:
            template = self.template("extension_template", "CREATE EXTENSION acemq")
            self.copy_template(template, name, "extension", script=self._settings_script(name, settings))
        else:
            self.sql(f'CREATE DATABASE "{name}" TEMPLATE template0')
            if settings:
                self.sql(self._settings_script(name, settings))
            for extension in extensions:
                self.sql(f"CREATE EXTENSION {extension}", dbname=name)
        database = Database(self, name)
        try:
            yield database
        finally:
            database.drop()

    @staticmethod
    def _settings_script(name, settings):
        return "".join(f'ALTER DATABASE "{name}" SET {setting} = {_literal(str(value))};'
                       for setting, value in settings.items())

    def has_template(self, name):
        return name in self._templates

    def template(self, name, script, owner="postgres"):
        """The name of a template database in which the owner has run the script.  The first call makes it.

        The script is SQL, or a function that takes the Database.
        """
        if not self.has_template(name):
            if not self.sql("SELECT 1 FROM pg_database WHERE datname = %s", (name,)):  # the script may have failed
                self.sql(f"CREATE DATABASE {name} TEMPLATE template0 OWNER {owner} IS_TEMPLATE true")
            if callable(script):
                with contextlib.closing(Database(self, name)) as database:
                    script(database)
            else:
                self.sql(script, dbname=name, user=owner)
            # Only the catalogs: a vacuum would change the plans for acemq's own tables.
            self.sql(f"VACUUM (FREEZE, ANALYZE) {_FILLED_CATALOGS}", dbname=name)
            # The vacuum has deleted the file that caches the catalogs.  A session writes it, or each copy would.
            self.connect(name).close()
            self.sql(f"ALTER DATABASE {name} ALLOW_CONNECTIONS false")
            self._templates.add(name)
        return name

    def copy_template(self, template, name, install, owner="postgres", script=""):
        """Copy a template() of that install, and run the script in the copy before a worker starts there."""
        # A template gets no worker, so the copy is one while it has the identity of the original.
        with contextlib.closing(self._connect()) as session:
            fetch(session, f'CREATE DATABASE "{name}" TEMPLATE {template} OWNER {owner}'
                           " STRATEGY file_copy IS_TEMPLATE true")
        self._copied_installs[name] = install
        self.sql(f"""UPDATE acemq.identity SET database = d.oid FROM pg_database d WHERE datname = current_database();
                     {script};
                     ALTER DATABASE "{name}" IS_TEMPLATE false""", dbname=name)

    def drop_database(self, name):
        self.ensure_running()
        with contextlib.closing(self._connect()) as session:
            for (gid,) in fetch(session, "SELECT gid FROM pg_prepared_xacts WHERE database = %s", (name,)):
                self.sql("ROLLBACK PREPARED %s", (gid,), dbname=name)
            self.note_installs(name)
            self._copied_installs.pop(name, None)
            fetch(session, f'DROP DATABASE IF EXISTS "{name}" WITH (FORCE)')

    @contextlib.contextmanager
    def encoded_database(self, name, encoding):
        """A cursor in a fresh database of that encoding, with the extension; the client speaks UTF-8."""
        self.sql(f"CREATE DATABASE {name} ENCODING '{encoding}' LOCALE 'C' TEMPLATE template0")
        try:
            with contextlib.closing(self.connect(name)) as connection, connection.cursor() as cursor:
                connection.set_client_encoding("UTF8")
                cursor.execute("CREATE EXTENSION acemq")
                yield cursor
        finally:
            self.note_installs(name)
            self.sql(f"DROP DATABASE {name} WITH (FORCE)")


class Database:
    """A database of a cluster, with a connection that follows restarts of the server."""

    is_plain = False

    def __init__(self, cluster, name):
        self.cluster = cluster
        self.name = name
        self._connection = None
        self._server = None
        self._lent = []

    def connect(self, autocommit=False, **more):
        """A connection that ends with the database at the latest."""
        connection = self.cluster.connect(self.name, autocommit, **more)
        self._lent.append(connection)
        return connection

    def sql(self, query, params=None):
        """One statement, committed; its rows."""
        self.cluster.used.add((self.cluster, self.name))
        server = self.cluster.process
        if self._connection is None or self._connection.closed or self._server is not server:
            self._connection = self.cluster.connect(self.name)
            self._server = server
        return fetch(self._connection, query, params)

    def value(self, query, params=None):
        """The one value of the one row."""
        ((value,),) = self.sql(query, params)
        return value

    def claim(self, query):
        """The rows of a query that calls outbox_claim, which returns none while acemq-relay has the lock for claims."""
        return self.sql(f"LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE; {query}")

    def status(self):
        """The row of acemq.status as a dict."""
        ((row,),) = self.sql("SELECT to_jsonb(s) FROM acemq.status s")
        return row

    def await_state(self, *states, timeout=15):
        """Wait until the worker is in one of these states."""
        return await_until(lambda: self.status()["state"] in states, timeout,
                           lambda: f"state is one of {states}; status is {self.status()}",
                           ignoring=(psycopg2.OperationalError,))

    def restart_worker(self, timeout=15):
        """Have another worker, which reads the settings of the database again; its pid.

        When this returns, what status says is the new one's: the one before it may
        show for a while yet the very state that is waited for.
        """
        before = await_until(lambda: self.status()["worker_pid"], timeout, "a worker has begun")
        self.sql("SELECT acemq.worker_restart()")
        return await_until(lambda: self._begun(before), timeout, "another worker has begun")

    def _begun(self, before):
        status = self.status()
        return status["worker_pid"] != before and status["state"] != "starting" and status["worker_pid"]

    def configure(self, **settings):
        """Change settings, named without "acemq.", for the relay, sql() and new sessions.  None resets one."""
        self._set_for_sessions(settings)
        self.restart_worker(60)

    def reload(self, **settings):
        """Like configure(), but the extension keeps its worker.  That affects the whole server, so reset them."""
        self.cluster.configure(**{f"acemq__{name}": value for name, value in settings.items()})

    def _set_for_sessions(self, settings):
        for name, value in settings.items():
            self.sql(f'ALTER DATABASE "{self.name}" SET acemq.{name} = ' + ("DEFAULT" if value is None else "%(value)s"),
                     {"value": str(value)})
        if settings:
            self._connection.close()

    @contextlib.contextmanager
    def relay_stopped(self):
        """Nothing is sent, declared or consumed in this block."""
        self.configure(relay="off")
        yield
        self.configure(relay=None)

    def relay_pid(self):
        return await_until(lambda: self.status()["worker_pid"], 60, "a worker has begun")

    def kill_relay(self):
        """End the relay in the middle of its work, and wait for the next.  SIGKILL would restart the server."""
        before = self.relay_pid()
        self.sql("SELECT pg_terminate_backend(%s)", (before,))
        await_until(lambda: self._begun(before), 60, "another worker has begun")

    def close(self):
        """End the connections; the next statement makes a new one."""
        for connection in [self._connection, *self._lent]:
            if connection is not None:
                connection.close()

    def drop(self):
        self.close()
        self.cluster.drop_database(self.name)


def _literal(text):
    return "E'" + text.replace("\\", "\\\\").replace("'", "''") + "'"


def fetch(connection, query, params=None):
    with connection.cursor() as cursor:
        cursor.execute(query, params)
        return cursor.fetchall() if cursor.description is not None else []
