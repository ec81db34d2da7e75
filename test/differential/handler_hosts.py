"""The six ways in which a handler is called, behind one interface.

Each host has one database for all cases.  A *trial* adds roles, consumers and messages to it, and removes its roles and
consumers at the end.
"""

import contextlib
import json
import signal
import time

import psycopg2

import managed
import processes
from checks import await_until
from cluster import fetch
from consuming import WAIT, publish_all
from handler_cases import GROUP, OTHER, SCHEMA

EXTENSION = "extension"
DIRECT, TRANSACTION_POOL, SESSION_POOL = RELAYS = ("relay", "relay, transaction pool", "relay, session pool")
POOLS = (TRANSACTION_POOL, SESSION_POOL)
EXTENSION_DRAIN, PLAIN_DRAIN = DRAINS = ("drain, extension", "drain, plain")

HANDLERS = 2  # so few that consumers have to share sessions
TESTER = "twin_tester"


def create_shared_roles(cluster):
    if not cluster.sql("SELECT 1 FROM pg_roles WHERE rolname = %s", (GROUP,)):
        cluster.sql(f"CREATE ROLE {GROUP}; CREATE ROLE {OTHER} IN ROLE {GROUP}; CREATE ROLE twin_nobody ROLE {GROUP};"
                    f"CREATE ROLE {TESTER} LOGIN")


class Host:
    """The extension.  The other hosts override what they do differently."""

    def __init__(self, name, db, vhost=None):
        self.name, self.db, self.vhost = name, db, vhost
        self.roles = []
        self.errors = []  # after one, the host does no more in this trial
        create_shared_roles(db.cluster)
        # The test's own session must go on writing during a read-only spell.
        db.sql("SET default_transaction_read_only = off; SET synchronous_commit = off;" + SCHEMA)
        self.grant(OTHER)

    def grant(self, role):
        self.db.sql("SELECT acemq.grant_access(%s, s) FROM unnest('{producer,consumer,operator,tester}'::text[]) s",
                    (role,))

    def stored_settings(self, role):
        """A handler process has no connection to set up, so here the role has those settings too."""
        return {**role.settings, **role.connection}

    def add_roles(self, roles):
        self.roles = roles
        for role in roles:
            if not self.db.value("SELECT to_regrole(%s)", (role.name,)):
                self.db.sql(f"CREATE ROLE {role.name} LOGIN {role.attributes} IN ROLE {GROUP}, {OTHER} ROLE {TESTER}")
            self.grant(role.name)
            for name, value in self.stored_settings(role).items():
                self.db.sql(f"ALTER ROLE {role.name} IN DATABASE {self.db.name} SET {name} = {literal(name, value)}")

    def define(self, name, handler, role, **options):
        # A consumer may create these two first, without dead-lettering, and the broker refuses other arguments.
        dead_letter = not name.endswith((".dlq", ".parked"))
        self.db.sql("SELECT acemq.declare_queue(%s, 'classic', %s),"
                    " acemq.consumer_define(%s, %s, %s::regprocedure, %s)",
                    (name, dead_letter, name, name, handler,
                     json.dumps({"run_as": role.name, "dead_letters": "table", "retry_delay": "1 ms", **options})))

    def start(self):
        """Begin to serve the roles' consumers."""

    def stop(self, number=signal.SIGTERM):
        """Stop serving them, if this host can."""

    def restart(self, number):
        self.db.restart_worker(WAIT)

    def restart_pooler(self):
        """If there is one."""

    def await_state(self, state):
        query = "SELECT name, state, problem FROM acemq.consumers WHERE state <> %s"
        await_until(lambda: not self.db.sql(query, (state,)), WAIT, lambda: (self.name, self.db.sql(query, (state,))),
                    0.2)

    def add(self, messages):
        """Send (queue, id, payload, reply_to) through the outbox.  A plus sign after an id marks a second copy."""
        self.db.sql("SELECT count(acemq.outbox_add('', m ->> 0, (m ->> 2)::jsonb, message_id => m ->> 1,"
                    " correlation_id => rtrim(m ->> 1, '+'), reply_to => m ->> 3)) FROM jsonb_array_elements(%s) m",
                    (json.dumps(messages),))

    def publish(self, queue, payloads):
        """Send as another service does, which also works while this database cannot."""
        publish_all(self, [(payload, {"message_id": payload["id"], "delivery_mode": 2}) for payload in payloads], queue)

    def work(self):
        """Called while the test waits for messages to take effect."""

    def end_trial(self):
        self.errors = []
        self.stop(signal.SIGKILL)
        self.db.sql("ROLLBACK; SELECT acemq.consumer_drop(name) FROM acemq.consumers; DELETE FROM acemq.outbox;"
                    "TRUNCATE app.effects, app.received; DELETE FROM acemq.dead_letter")


def literal(name, value):
    return value if name == "search_path" else f"'{value}'"


class RelayHost(Host):
    """One acemq-relay for each role, of which the first also sends."""

    def __init__(self, name, db, vhost):
        super().__init__(name, db, vhost)
        self.relays = []

    def stored_settings(self, role):
        return role.settings

    def environment(self, role):
        options = (f"-c {name}={value}" for name, value in role.connection.items())
        return {"PGOPTIONS": " ".join(options)}

    def start(self):
        for role in self.roles:
            relay = managed.Relay(self.db, self.vhost, "--poll-interval=50ms", "--lease=3s", PGUSER=role.name,
                                  command="consume" if self.relays else "run", ACEMQ_MAX_HANDLERS=str(HANDLERS),
                                  ACEMQ_SCHEDULER="off", **self.environment(role))
            self.relays.append(relay)
            relay.start()

    def stop(self, number=signal.SIGTERM):
        relays, self.relays = self.relays, []
        ended = [relay.logged() for relay in relays if relay.process.poll() is not None]
        for relay in relays:
            relay.stop(number)
        assert not ended, ended

    def restart(self, number):
        self.stop(number)
        self.start()

    def end_trial(self):
        super().end_trial()
        self.db.sql("DELETE FROM acemq.relays")


class PooledHost(RelayHost):
    """The pooler, and so its backends, outlast a restart of the relays."""

    def __init__(self, name, db, vhost):
        super().__init__(name, db, vhost)
        self.pooler = self.port = self.config = None

    def add_roles(self, roles):
        super().add_roles(roles)
        cluster, self.port = self.db.cluster, processes.free_ports(1)[0]
        lines = ["[databases]"]
        for role in roles:
            query = "; ".join(f"SET {name} = {literal(name, value)}" for name, value in role.connection.items())
            lines.append(f"{role.name} = host={cluster.sockets} port={cluster.port} dbname={self.db.name}"
                         + (" connect_query='{}'".format(query.replace("'", "''")) if query else ""))
        users = cluster.secret_file(f"{self.db.name}.users", "".join(f'"{role.name}" "secret"\n' for role in roles))
        lines += ["[pgbouncer]", "listen_addr = 127.0.0.1", f"listen_port = {self.port}", "unix_socket_dir =",
                  f"auth_file = {users}", "server_login_retry = 1",
                  f"pool_mode = {'session' if self.name == SESSION_POOL else 'transaction'}"]
        # The default, DISCARD ALL, would itself undo a connect_query.
        if any(role.connection for role in roles):
            lines.append("server_reset_query =")
        self.config = cluster.secret_file(f"{self.db.name}.ini", "\n".join(lines) + "\n")
        self.restart_pooler()

    def stop_pooler(self):
        if self.pooler is not None:
            self.pooler.kill()
            self.pooler.wait()

    def restart_pooler(self):
        self.stop_pooler()
        self.pooler = processes.spawn(["/usr/sbin/pgbouncer", self.config], self.db.cluster.user, "/",
                                      self.config + ".log")
        await_until(lambda: self.connect(self.roles[0]).close() or True, WAIT, ignoring=(psycopg2.OperationalError,))

    def connect(self, role):
        """As the application does, which shares the pool."""
        return psycopg2.connect(host="127.0.0.1", port=self.port, user=role.name, password="secret", dbname=role.name)

    def environment(self, role):
        return {"PGHOST": "127.0.0.1", "PGPORT": str(self.port), "PGPASSWORD": "secret", "PGDATABASE": role.name}

    def end_trial(self):
        try:
            super().end_trial()
        finally:
            self.stop_pooler()


class DrainHost(Host):
    """A drain has its caller's settings, so a role that has some logs in itself.  For the others a test role does."""

    def __init__(self, name, db):
        super().__init__(name, db)
        self.grant(TESTER)
        self.leftovers = []

    def restart(self, number):
        pass

    def await_state(self, state):
        pass

    def publish(self, queue, payloads):
        self.add([(queue, payload["id"], json.dumps(payload), None) for payload in payloads])

    def work(self):
        logins = {role.name: role.name if self.stored_settings(role) else TESTER for role in self.roles}
        for login in sorted(set(logins.values())):
            self.db.sql("UPDATE acemq.consumer SET paused = run_as <> ALL (%s)",
                        ([role for role in logins if logins[role] == login],))
            with contextlib.closing(self.db.cluster.connect(self.db.name, user=login, client_encoding="UTF8")) as test:
                fetch(test, "RESET datestyle")  # the driver has set it
                before = fetch(test, "SELECT app.session_state()")[0][0]
                try:
                    for _ in range(5):
                        if self.errors or not fetch(test, "SELECT 1 FROM acemq.test_drain('1 s')"):
                            break
                except psycopg2.Error as error:
                    self.errors.append(str(error))
                    return
                self.leftovers.append((before, fetch(test, "SELECT app.session_state()")[0][0]))

    def end_trial(self):
        super().end_trial()
        self.leftovers = []


@contextlib.contextmanager
def all_hosts(cluster, bare_cluster, broker):
    """The extension comes first."""
    with contextlib.ExitStack() as stack:
        def vhost():
            made = broker.vhost()
            stack.callback(broker.delete_vhost, made)
            return made

        def plain(name):
            return stack.enter_context(managed.plain_database(bare_cluster, name))

        own = vhost()
        settings = {"acemq.url": own.url(), "acemq.max_handlers": 3 * HANDLERS, "acemq.scheduler": "off",
                    "acemq.password_file": cluster.secret_file("broker-password", broker.password)}
        yield [Host(EXTENSION, stack.enter_context(cluster.database("twin_extension", settings)), own),
               RelayHost(DIRECT, plain("twin_direct"), vhost()),
               PooledHost(TRANSACTION_POOL, plain("twin_transaction"), vhost()),
               PooledHost(SESSION_POOL, plain("twin_session"), vhost()),
               # As consumer-limits.md advises for drains that commit at a stricter isolation level.
               DrainHost(EXTENSION_DRAIN, stack.enter_context(cluster.database("twin_drain", {"acemq.relay": "off"}))),
               DrainHost(PLAIN_DRAIN, plain("twin_plain_drain"))]


def await_settled(hosts, ids_of):
    """Wait until each host has an effect or a dead letter for ids_of(host), or has made no progress for too long."""
    waiting, missing, deadline = [host for host in hosts if not host.errors], {}, time.monotonic() + WAIT
    while waiting and time.monotonic() < deadline:
        for host in list(waiting):
            host.work()
            left = host.db.sql("""SELECT unnest(%s::text[]) EXCEPT SELECT id FROM app.effects
                                  EXCEPT SELECT payload ->> 'id' FROM acemq.dead_letter
                                  EXCEPT SELECT id FROM app.received ORDER BY 1""", (ids_of(host),))
            if left != missing.get(host):
                missing[host], deadline = left, time.monotonic() + WAIT
            if not left or host.errors:
                waiting.remove(host)
        time.sleep(0.2 if waiting else 0)
    for host in waiting:
        states = host.db.sql("SELECT name, state, problem, last_error FROM acemq.consumers"
                             " WHERE problem IS NOT NULL OR in_flight > 0")
        host.errors.append(f"{len(missing[host])} messages such as {missing[host][0]} are stuck: {states}")
