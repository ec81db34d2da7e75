"""What one schedule at a time needs: a database, queues, and relays behind proxies.

A site serves many schedules and keeps its processes, because a new session costs more CPU time than a whole run.
"""

import collections
import contextlib
import functools
import itertools
import os
import signal

from checks import await_until
from cluster import Database
from managed import Relay, installed_database
from preload import build_library
from sweep_steps import BrokerProxy, DatabaseProxy

# Message a2 fails once, and b2 always.
HANDLER = """
    CREATE TABLE effects (place serial, id text);
    CREATE FUNCTION handle(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$
    BEGIN
        INSERT INTO public.effects (id) VALUES (m.id);
        PERFORM acemq.outbox_add(current_database(), 'ok', '0', message_id => m.id, ordering_key => left(m.id, 1));
        IF m.id ^@ 'b2' OR m.id ^@ 'a2' AND m.attempt = 1 THEN RAISE 'refused'; END IF;
    END $$"""

# Only acemq-relay leases rows.
WATCH_CLAIMS = """
    GRANT INSERT ON early_claims TO PUBLIC;
    CREATE FUNCTION note_claim() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN INSERT INTO public.early_claims VALUES (NEW.message_id); RETURN NULL; END $$;
    CREATE TRIGGER note_claim AFTER UPDATE ON acemq.outbox FOR EACH ROW
    WHEN (NEW.leased_by IS NOT NULL AND OLD.next_attempt_at > clock_timestamp()) EXECUTE FUNCTION note_claim()"""

# The extension's worker has neither `process` nor `to_database`.
Node = collections.namedtuple("Node", "process to_broker to_database")

_numbers = itertools.count(1)
_freezer = functools.cache(lambda: build_library("freezes"))


class Site(contextlib.ExitStack):
    """The database and the exchange have the same `name`.  The routing key "ok" leads to a queue, "full" to a nack."""

    def __init__(self, cluster, vhost, install, scenario):
        super().__init__()
        self.name = f"sweep{next(_numbers)}"
        self.scenario = scenario
        self.suffix = None
        self.db = self.enter_context(installed_database(cluster, self.name, install))
        self.operator = self.enter_context(contextlib.closing(Database(cluster, self.name)))
        self.db.sql(HANDLER)
        self.db.sql("CREATE TABLE early_claims (id text)")
        self.channel = self.enter_context(vhost.channel())
        self._declare()
        settings = {"scheduler": "off", "max_in_flight": scenario.window, "retry_delay": "200ms"}
        if self.db.is_plain:
            self.db.sql(WATCH_CLAIMS)
            settings = self.db.store_settings(settings)
            self.nodes = [self._program(vhost, settings) for _ in range(scenario.relays)]
        else:
            self.nodes = [self._worker(vhost, settings)]
        self.proxies = [proxy for node in self.nodes for proxy in (node.to_broker, node.to_database) if proxy]
        self.processes = [node.process for node in self.nodes if node.process]

    def _declare(self):
        self.channel.confirm_delivery()
        self.channel.exchange_declare(self.name)
        for key, arguments in ("ok", None), ("full", {"x-max-length": 0, "x-overflow": "reject-publish"}):
            self.channel.queue_declare(f"{self.name}.{key}", durable=True, arguments=arguments)
            self.channel.queue_bind(f"{self.name}.{key}", self.name, key)

    def _program(self, vhost, settings):
        to_broker = self.enter_context(BrokerProxy(vhost.broker.port))
        to_database = self.enter_context(DatabaseProxy(self.db.cluster))
        process = Relay(self.db, vhost, "--lease=1s", PGUSER="postgres", PGHOST=to_database.sockets,
                        ACEMQ_URL=vhost.url(password=vhost.broker.password, port=to_broker.port),
                        LD_PRELOAD=_freezer(), **{f"ACEMQ_{name.upper()}": str(settings[name]) for name in settings})
        process.start()
        self.callback(process.stop, signal.SIGKILL)
        return Node(process, to_broker, to_database)

    def _worker(self, vhost, settings):
        to_broker = self.enter_context(BrokerProxy(vhost.broker.port))
        secret = self.db.cluster.secret_file(f"{self.name}-password", vhost.broker.password)
        self.db.configure(url=vhost.url(port=to_broker.port), password_file=secret, **settings)
        return Node(None, to_broker, None)

    def edit_steps(self, editor):
        """As Proxy.editor, but the function gets the node first."""
        for node in self.nodes:
            for proxy in filter(None, (node.to_broker, node.to_database)):
                with proxy.command():
                    proxy.editor = editor and functools.partial(editor, node)

    def begin_run(self):
        """The ids of a run's messages end in its `suffix`, because a duplicate may still be on its way in the next."""
        self.suffix = f"-{next(_numbers)}"
        self.db.sql("DELETE FROM acemq.outbox; DELETE FROM acemq.dead_letter; DELETE FROM effects")

    def own(self, ids):
        """Those of this run, without the suffix."""
        return [id.removesuffix(self.suffix) for id in ids if id.endswith(self.suffix)]

    def reconnect(self, freeze_at):
        """Each relay gets a new connection to the broker, so it knows no exchange and has no probe channel."""
        for process, proxy, _ in self.nodes:
            old = proxy.link("relay", 60)
            if freeze_at:
                process.stop()
                process.environment["FREEZE_AT"] = str(freeze_at)
                process.start()
                del process.environment["FREEZE_AT"]
            old.reset()
        for _, proxy, _ in self.nodes:
            await_until(lambda: any(link.alive and link.who == "relay" and link.seen("to_worker", "confirm.select-ok")
                                    for link in list(proxy.links)), 60, "the relay has connected again", 0.05)

    def log_mark(self):
        return self.db.cluster.log_mark(), [os.path.getsize(process.log) for process in self.processes]

    def log_since(self, mark):
        lines = [line for line in self.db.cluster.log_since(mark[0]).splitlines(True) if f" {self.name} " in line]
        for process, position in zip(self.processes, mark[1]):
            with open(process.log, encoding="utf-8", errors="replace") as log:
                log.seek(position)
                lines += log
        return "".join(lines)

    def drain(self):
        messages = iter(lambda: self.channel.basic_get(f"{self.name}.ok", auto_ack=True), (None, None, None))
        return self.own(properties.message_id for _, properties, _ in messages)
