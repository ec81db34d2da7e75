"""A server of its own whose database reads the stream q, and the faults that it can have."""

import contextlib
import json
import os
import pathlib
import random
import signal
from collections.abc import Iterator
from typing import Any, Self

import psycopg2

import managed
from checks import await_until
from cluster import Cluster, fetch
from endpoint_app import ACCEPTED, SECRET, Answer, App
from pooler import PgBouncer
from rabbit import Broker
from streaming import declare

SCHEMA = """
    CREATE TABLE effects (place bigserial, reader text, n integer);
    CREATE FUNCTION act(reader text, payload jsonb) RETURNS void LANGUAGE sql
    AS $$ INSERT INTO public.effects (reader, n) SELECT reader, (payload -> 'n')::integer FROM pg_sleep(0.002) $$;
    CREATE FUNCTION single(payload jsonb) RETURNS void LANGUAGE sql AS $$ SELECT public.act('single', payload) $$;
    CREATE FUNCTION batch(payloads jsonb[]) RETURNS void LANGUAGE sql
    AS $$ SELECT public.act('batch', payload) FROM unnest(payloads) payload $$;
"""


class StreamSite(contextlib.ExitStack):
    """Each of its `relays` can serve all readers that the install leaves to acemq-relay."""

    def __init__(self, broker: Broker, install: str, relays: int = 2, is_pooled: bool = False) -> None:
        super().__init__()
        self.broker, self.install, self.relay_count, self.is_pooled = broker, install, relays, is_pooled

    def __enter__(self) -> Self:
        self.broker.ensure_running()
        vhost = self.broker.vhost()
        self.callback(self.broker.delete_vhost, vhost)
        self.settings = {} if self.install == "plain" else {"acemq.url": vhost.url(password=self.broker.password)}
        cluster = self.enter_context(managed.new_cluster(self.settings))
        self.standbys = self.enter_context(contextlib.ExitStack())
        self.db = self.enter_context(managed.installed_database(cluster, "shop", self.install))
        self.db.vhost = vhost
        self.sql(SCHEMA)
        declare(self.db)

        self.app = self.enter_context(App())
        self.app.handle = self.route
        environment = {"PGUSER": "postgres", "ACEMQ_ENDPOINT_URL": self.app.url, "ACEMQ_ENDPOINT_SECRET": SECRET}
        if self.is_pooled:
            pooler = self.enter_context(contextlib.closing(PgBouncer(cluster, cluster.sockets, "postgres")))
            pooler.restart()
            environment |= pooler.environment()
        self.relays = [self.enter_context(managed.Relay(self.db, vhost, "--lease=1s", command="consume", **environment))
                       for _ in range(self.relay_count)]
        return self

    def sql(self, query: str, params: tuple | None = None) -> list[tuple]:
        """On a new connection, because the faults end the old ones."""
        return self.db.cluster.sql(query, params, "shop")

    def define(self, name: str, function: str, **options: object) -> None:
        self.sql("SELECT acemq.consumer_define(%s, 'q', %s, %s)",
                 (name, function, json.dumps({"stream_offset": "first"} | options)))

    def define_endpoint(self, **options: object) -> None:
        self.define("route", "acemq.endpoint", **options)

    def route(self, message: dict[str, Any]) -> Answer:
        """It claims the key, as the manual says."""
        try:
            with contextlib.closing(self.db.cluster.connect("shop", autocommit=False)) as session, session:
                [(claim,)] = fetch(session, "SELECT acemq.idempotency_claim(%s)", (message["key"],))
                if claim == "claimed":
                    fetch(session, "SELECT act('route', %s), acemq.idempotency_confirm(%s)",
                          (json.dumps(message["payload"]), message["key"]))
        except psycopg2.Error:
            return Answer(503, "no database", {"Retry-After": "1"})
        return Answer(409, "", {"Retry-After": "1"}) if claim == "in_progress" else ACCEPTED

    def numbers(self, reader: str) -> list[int]:
        return [n for (n,) in self.sql("SELECT n FROM effects WHERE reader = %s ORDER BY place", (reader,))]

    def await_numbers(self, reader: str, expected: list[int]) -> None:
        await_until(lambda: expected[-1] in self.numbers(reader), what=self.logs, interval=0.1)
        assert self.numbers(reader) == expected

    def logs(self) -> str:
        return "\n".join([str(self.sql("SELECT name, state, problem, last_error FROM acemq.consumers")),
                          self.db.cluster.log_since()[-3000:], *(relay.logged()[-2000:] for relay in self.relays)])

    # ---- faults ----

    def kill(self, generator: random.Random) -> None:
        """Some relays, and the processes of the extension or the sessions of the handlers."""
        for relay in generator.sample(self.relays, generator.randint(1, len(self.relays))):
            relay.stop(signal.SIGKILL)
            relay.start()
        self.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE %s IN (backend_type, application_name)",
                 (generator.choice(["acemq worker", "acemq handler"]),))

    @contextlib.contextmanager
    def takeover(self) -> Iterator[None]:
        """The relay that serves the endpoint stands still, and later continues as if it still had its lease."""
        def holder() -> managed.Relay | None:
            names = self.sql("SELECT process FROM acemq.consumer_lease JOIN acemq.consumer c ON c.id = consumer"
                             " WHERE c.name = 'route' AND until > now()")
            return next((relay for relay in self.relays for (name,) in names
                         if f'starts as "{name}"' in pathlib.Path(relay.log).read_text()), None)

        with await_until(holder, what="a relay has the lease").frozen():
            yield

    @contextlib.contextmanager
    def restore(self) -> Iterator[None]:
        """A dump from before this block replaces the database afterwards."""
        cluster = self.db.cluster
        server = "-h", cluster.sockets, "-p", str(cluster.port), "-U", "postgres"
        dump = os.path.join(cluster.data, "shop.dump")
        cluster.run("pg_dump", *server, "-Fc", "-f", dump, "shop")
        yield
        cluster.sql("DROP DATABASE shop WITH (FORCE)")
        cluster.sql("CREATE DATABASE shop")
        cluster.run("pg_restore", *server, "--single-transaction", "-d", "shop", dump)
        self.sql("SELECT acemq.relay_resume()")

    @contextlib.contextmanager
    def failover(self) -> Iterator[None]:
        """What the primary commits during this block is lost.  The promoted standby takes its address."""
        primary: Cluster = self.db.cluster
        standby = managed.new_cluster(self.settings)
        self.standbys.callback(standby.destroy)
        standby.copy_of(primary)
        standby.stop()
        yield
        primary.crash()
        standby.start()
        standby.promote()
        standby.stop()
        standby.take_address_of(primary)
        self.db.cluster = standby
