"""Generated outboxes: a few healthy messages at the front, in the middle and at the end of a large backlog."""

import collections
import dataclasses
import itertools
import json
import random

from cluster import fetch

STEP = 10_000  # the most messages that a claim of acemq-relay sweeps
TENANTS = 20

# Ordering keys, routing keys, exchanges and due times.
SHAPES = list(itertools.product(("none", "shared", "distinct"), ("shared", "distinct"), ("shared", "distinct"),
                                ("none", "shared", "distinct")))


@dataclasses.dataclass
class Backlog:
    """If it is held, the first message of each lane has failed, and the others look like the healthy ones."""

    keys: str
    routing_keys: str
    exchanges: str
    due_times: str
    size: int
    is_held: bool = True
    seed: int = 0

    @property
    def lanes(self):
        is_distinct = self.keys == "distinct" or self.keys == "none" and self.exchanges == "distinct"
        return self.size // 3 if is_distinct else 1

    def healthy(self):
        """The tenant of each place in the outbox that has a healthy message.  Half of them are only in the middle."""
        draw = random.Random(self.seed)
        middle = draw.sample(range(self.size // 3, self.size - 2000), 3 * TENANTS)
        ends = [*range(1, TENANTS // 2 + 1), *range(self.size - TENANTS // 2, self.size)]
        return {**{n: i % TENANTS for i, n in enumerate(middle)}, **{n: n % (TENANTS // 2) for n in ends}}

    def add(self, db):
        """Returns the ids of each tenant in order.  A body is the message's id."""
        lane = f"mod(n, {self.lanes})"
        healthy = self.healthy()
        key = {"none": "NULL", "shared": "'large'", "distinct": f"'key' || {lane}"}[self.keys]
        routing_key = {"shared": "'bulk'", "distinct": "'bulk' || n"}[self.routing_keys]
        exchange = {"shared": "'events'", "distinct": f"'events' || {lane}"}[self.exchanges]
        due = {"none": "NULL", "shared": "'2020-06-01'", "distinct": "'2020-06-01'::timestamptz + n * interval '1 s'"}
        db.sql(f"""
            INSERT INTO acemq.outbox (created_at, not_before, exchange, routing_key, ordering_key, body, attempts,
                                      next_attempt_at)
            SELECT '2020-01-01', {due[self.due_times]}, CASE WHEN tenant IS NULL THEN {exchange} ELSE 'events' END,
                   CASE WHEN tenant IS NULL OR %(held)s THEN {routing_key} ELSE 'live' END,
                   coalesce('tenant' || tenant, {key}), n::text::bytea, has_failed::int,
                   CASE WHEN has_failed THEN now() + interval '1 h' END
            FROM (SELECT *, %(held)s AND tenant IS NULL
                            AND row_number() OVER (PARTITION BY {lane}, tenant ORDER BY n) = 1 AS has_failed
                  FROM generate_series(1, {self.size}) n, LATERAL (SELECT %(healthy)s::jsonb ->> n::text) t (tenant)) m
            ORDER BY m.n""", {"held": self.is_held, "healthy": json.dumps(healthy)})
        return self.by_tenant(sorted(healthy))

    def by_tenant(self, ids):
        healthy, lanes = self.healthy(), collections.defaultdict(list)
        for id in ids:
            lanes[healthy.get(id)].append(id)
        return lanes


def generate(seed, size=3 * STEP):
    return Backlog(*random.Random(0).sample(SHAPES, len(SHAPES))[seed], size, seed=seed)


class Claims:
    """The claims of a relay that polls ten times a second, without the waiting."""

    def __init__(self, db, window=1000):
        self.session, self.window = db.connect(), window
        self.holding, self.sweep, self.bookmark = [], None, {}
        self.rows_read = self.pages_read = 0  # of the outbox, by the last call

    def call(self, query, parameters=None):
        counters = ("SELECT sum(pg_stat_get_xact_tuples_returned(oid))::int,"
                    " sum(pg_stat_get_xact_blocks_fetched(oid))::int FROM pg_class"
                    " WHERE relnamespace = 'acemq'::regnamespace AND relname ~ '^outbox'")
        (rows_before, pages_before), = fetch(self.session, counters)
        result = fetch(self.session, query, parameters)
        (rows, pages), = fetch(self.session, counters)
        self.session.commit()
        self.rows_read, self.pages_read = rows - rows_before, pages - pages_before
        return result

    def claim(self, after_ms=100):
        query = f"""
            SELECT id, next_sweep FROM acemq._relay_claim('relay', '1 h', %s, 8000000, %s::bigint[], '{{}}', %s,
                %s::jsonb || jsonb_build_object('at', now() - interval '{after_ms} ms'))"""
        rows = self.call(query, (self.window - len(self.holding), self.holding, json.dumps(self.bookmark), self.sweep))
        self.sweep = next((state for id, state in rows if id is None), None)
        ids = [id for id, _ in rows if id is not None]
        self.holding += ids
        return ids

    def confirm(self, ids):
        self.call("SELECT acemq._relay_report('relay', %s::bigint[], '{}', '{}', '{}', '{}')", (list(ids),))
        self.holding = sorted(set(self.holding) - set(ids))

    def heartbeat(self):
        (self.bookmark,), = self.call(
            "SELECT bookmark::jsonb FROM substring(acemq.version() FROM 'SQL (.*)') version,"
            " acemq._relay_heartbeat(version, 'relay', '1 h', %s::bigint[], '{state, idle}', '{}', %s)",
            (self.holding, json.dumps(self.bookmark)))
