"""The servers, relays and application of a history, and the faults that they can have."""

import contextlib
import json
import pathlib
import signal
import time

import psycopg2

import managed
from checks import await_until
from cluster import fetch
from endpoint_app import ACCEPTED, ROLE, SECRET, Answer, App
from pooler import PgBouncer
from proxy import Tunnel

# All kinds of handler call act(), which follows the plans of key_model.py.
HANDLERS = """
    CREATE TABLE effects (n bigserial, id text, is_corrected boolean);
    CREATE TABLE fixed (id text);
    CREATE FUNCTION act(id text, payload jsonb, attempt integer) RETURNS void LANGUAGE plpgsql AS $$
    DECLARE
        plan constant text := payload ->> 'plan';
    BEGIN
        INSERT INTO public.effects VALUES (DEFAULT, id, plan = 'corrected');
        PERFORM pg_sleep(0.002);  -- so that a fault meets work in progress
        IF plan = 'wrong' THEN
            RAISE 'the payload is wrong' USING ERRCODE = 'AQ100';
        ELSIF plan = 'flaky' AND attempt = 1 OR plan IN ('bug', 'hopeless') AND id NOT IN (TABLE public.fixed) THEN
            RAISE 'it has failed';
        END IF;
    END $$;
    CREATE FUNCTION is_early(payload jsonb) RETURNS boolean
        RETURN payload ->> 'plan' = 'early' AND clock_timestamp() < to_timestamp(payload['sent']::float8 + 0.3);
    CREATE FUNCTION single(m acemq.message) RETURNS acemq.ack LANGUAGE plpgsql AS $$
    BEGIN
        PERFORM public.act(m.id, m.payload, m.attempt);
        RETURN CASE WHEN public.is_early(m.payload) THEN acemq.postpone('100 ms') END;
    END $$;
    CREATE FUNCTION batch(messages acemq.message[]) RETURNS void LANGUAGE plpgsql AS $$
    DECLARE
        m acemq.message;
    BEGIN
        FOREACH m IN ARRAY messages LOOP
            PERFORM public.act(m.id, m.payload, m.attempt);
        END LOOP;
    END $$;
    CREATE FUNCTION step(m acemq.message) RETURNS jsonb LANGUAGE plpgsql AS $$
    BEGIN
        PERFORM public.act(m.id, m.payload, m.attempt);
        RETURN m.payload;
    END $$;
    CREATE TABLE arrivals (cause text, queue text, is_corrected boolean);
    CREATE FUNCTION next_step(m acemq.message) RETURNS void LANGUAGE sql
    AS $$ INSERT INTO public.arrivals VALUES (m.causation_id, m.queue, m.payload ->> 'plan' = 'corrected') $$;
"""
# A commit does not wait for the standby, so the acknowledgements must.
SETTINGS = {"synchronous_commit": "local"}
LATER = Answer(409, "later", {"Retry-After": "1"})
UNAVAILABLE = Answer(503, "no database", {"Retry-After": "1"})
READ_COMMITTED = r"-c default_transaction_isolation=read\ committed"
# Only a route can make its own work durable.  The relay records a 204 even on another primary.
ROUTE_OPTIONS = READ_COMMITTED + " -c synchronous_commit=on"


class Site:
    """A server of its own with one database.  Whatever acemq-relay serves has two such processes."""

    def __init__(self, stack, install, vhost, kind, pooled=False, isolation="read committed", tunnels=False):
        self.vhost, self.kind = vhost, kind
        self.relays, self.tunnels, self.pooler = [], {}, None
        cluster = stack.enter_context(managed.new_cluster(SETTINGS))
        self.standbys = stack.enter_context(contextlib.ExitStack())
        self.db = db = stack.enter_context(managed.plain_database(cluster, "shop") if install == "plain"
                                           else managed.relaying_database(cluster, "shop", vhost))
        db.sql(HANDLERS + f"ALTER DATABASE shop SET default_transaction_isolation = '{isolation}'")
        if db.is_plain:
            stack.enter_context(managed.Relay(db, vhost, "--poll-interval=20ms", "--lease=1s"))

        self.role = ROLE if kind == "endpoint" else "postgres"
        environment = {"PGUSER": self.role}
        if kind == "endpoint":
            db.sql(f"CREATE ROLE {ROLE} LOGIN; SELECT acemq.grant_access('{ROLE}', 'consumer')")
            self.idle_sessions = []
            app = stack.enter_context(App())
            app.handle = self.route
            environment |= {"ACEMQ_ENDPOINT_URL": app.url, "ACEMQ_ENDPOINT_SECRET": SECRET}
        if pooled:
            self.pooler = stack.enter_context(contextlib.closing(PgBouncer(cluster, cluster.sockets, self.role)))
            self.pooler.restart()
            environment |= self.pooler.environment()
        if db.is_plain or kind == "endpoint":
            for _ in range(2):
                relay = managed.Relay(db, vhost, "--lease=1s", command="consume", **environment)
                if tunnels:
                    self.lead_through(stack.enter_context(Tunnel(cluster.port)), relay)
                self.relays.append(stack.enter_context(relay))

    def lead_through(self, tunnel, relay):
        """With this heartbeat, a successor waits ten seconds for the messages that another relay holds."""
        self.db.sql(f"ALTER ROLE {self.role} PASSWORD 'secret'")
        relay.environment |= {"PGHOST": "127.0.0.1", "PGPORT": str(tunnel.port), "PGPASSWORD": "secret",
                              "ACEMQ_HEARTBEAT": "2s"}
        self.tunnels[relay] = tunnel

    def sql(self, query, params=None):
        """On a new connection, because the faults end the old ones."""
        return self.db.cluster.sql(query, params, "shop", options=READ_COMMITTED)

    def route(self, message):
        """The endpoint.  It claims the key, as the manual says."""
        try:
            try:
                session = self.idle_sessions.pop()
            except IndexError:
                session = self.db.connect(options=ROUTE_OPTIONS)
            answer = self.work(session, message)
            session.rollback()
            self.idle_sessions.append(session)
            return answer
        except psycopg2.Error:
            return UNAVAILABLE

    @staticmethod
    def work(session, message):
        payload = json.dumps(message["payload"])
        [(claim, is_early)] = fetch(session, "SELECT acemq.idempotency_claim(%s), is_early(%s)",
                                    (message["key"], payload))
        if claim == "duplicate":
            return ACCEPTED
        if claim == "in_progress" or is_early:
            return LATER
        try:
            fetch(session, "SELECT act(%s, %s, %s), acemq.idempotency_confirm(%s)",
                  (message["id"], payload, message["attempt"], message["key"]))
        except psycopg2.Error as error:
            if error.pgcode not in ("AQ100", "P0001"):
                raise
            return Answer(422 if error.pgcode == "AQ100" else 500, "no")
        session.commit()
        return ACCEPTED

    def logs(self):
        return "\n".join([self.db.cluster.log_since()[-5000:], *(relay.logged()[-3000:] for relay in self.relays)])

    # -- faults -------------------------------------------------------------

    def kill(self, generator):
        """One relay or both, or else the extension's processes of one kind."""
        for relay in generator.sample(self.relays, generator.randint(1, 2)) if self.relays else ():
            relay.stop(generator.choice([signal.SIGKILL, signal.SIGKILL, signal.SIGTERM]))
            relay.start()
        if not self.relays:
            self.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = %s",
                     (generator.choice(["acemq worker", "acemq worker", "acemq handler"]),))

    def freeze(self, generator):
        """A relay stands still for longer than its lease, and then goes on as if it still had it."""
        if self.relays:
            with generator.choice(self.relays).frozen():
                time.sleep(2)

    @contextlib.contextmanager
    def cut_off(self, generator):
        """During this block the database is silent to the relay that has the lease, which keeps the broker."""
        def holder():
            names = self.sql("SELECT process FROM acemq.consumer_lease WHERE until > now()"
                             " AND consumer IN (SELECT id FROM acemq.consumer)")
            return next((relay for relay in self.relays for (name,) in names
                         if f'starts as "{name}"' in pathlib.Path(relay.log).read_text()), None)

        tunnel = self.tunnels[await_until(holder, what="a relay has the lease")]
        tunnel.silent = True
        generator.choice([tunnel.vanish, tunnel.end_links])()  # it waits in a call, or in its reconnects
        yield
        tunnel.begin_again()

    def cut_connections(self, generator):
        if self.pooler and generator.random() < 0.5:
            self.pooler.restart()
        else:
            self.vhost.broker.close_connections()

    def restart_broker(self, _):
        self.vhost.broker.restart()

    def kill_broker(self):
        """RabbitMQ 3.10 saves the names of new queues late, and after a kill it would never start those again."""
        self.vhost.broker.eval("mnesia:sync_log(), [dets:sync(Table) || Table <- dets:all()]")
        self.vhost.broker.kill()
        self.vhost.broker.start()

    def crash_server(self, _):
        self.db.cluster.restart("immediate")

    @contextlib.contextmanager
    def failover(self):
        """What the primary commits during this block is lost.  The promoted standby takes its address."""
        primary, standby = self.db.cluster, managed.new_cluster(SETTINGS)
        self.standbys.callback(standby.destroy)
        standby.copy_of(primary)
        primary.configure(synchronous_standby_names="*")
        for _ in range(2):  # the second time, every process knows of the standby
            [(written,)] = self.sql("SELECT pg_current_wal_insert_lsn() FROM pg_logical_emit_message(true, '', '')")
            await_until(lambda: self.sql("SELECT 1 FROM pg_stat_replication WHERE sync_state = 'sync'"
                                         " AND flush_lsn >= %s", (written,)), what="the standby has caught up")
        standby.stop()
        yield
        primary.crash()
        standby.start()
        standby.promote()
        standby.stop()
        standby.take_address_of(primary)
        self.db.cluster = standby
