#!/usr/bin/python3
"""What a write costs with acemq.outbox_trigger(), against a PL/pgSQL trigger that adds the same event.

The time of the whole statement, for rows of about 300 bytes, with synchronous_commit off and no relay.

    test/bench/row_changes.py
"""

import os
import sys
import types

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))

import pgbench  # noqa: E402
from cluster import Cluster  # noqa: E402
from figures import figure  # noqa: E402

BY_HAND = """
CREATE FUNCTION by_hand() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    key text := 'public.t:' || coalesce(NEW.id, OLD.id);
BEGIN
    key := acemq.outbox_add('changes', 'public.t.' || lower(TG_OP),
        json_build_object('before', OLD, 'after', NEW,
                          'op', CASE TG_OP WHEN 'INSERT' THEN 'c' WHEN 'UPDATE' THEN 'u' ELSE 'd' END,
                          'ts_ms', (date_part('epoch', clock_timestamp()) * 1000)::bigint,
                          'source', '{"db":"row_changes","schema":"public","table":"t"}'::json),
        headers => jsonb_build_object('ordering-key', key), ordering_key => key);
    RETURN NULL;
END $$"""
TABLE = """
DROP TABLE IF EXISTS t;
CREATE TABLE t (id bigserial PRIMARY KEY, n int, at timestamptz DEFAULT now(), note text DEFAULT repeat('x', 230));
INSERT INTO t (n) SELECT generate_series(1, 10000);
CREATE TRIGGER t AFTER INSERT OR UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION {function};
TRUNCATE acemq.outbox"""
SHAPES = {
    "insert 1 row": "INSERT INTO t (n) VALUES (1);\n",
    "update 1 row": "\\set id random(1, 10000)\nUPDATE t SET n = n + 1 WHERE id = :id;\n",
    "insert 1,000 rows": "INSERT INTO t (n) SELECT generate_series(1, 1000);\n",
}


def measure(stage):
    """Figures for test/bench/run."""
    with stage.cluster.database("row_changes", {"synchronous_commit": "off", "acemq.relay": "off"}) as database:
        def run(function, script):
            database.sql(TABLE.format(function=function))
            return pgbench.pgbench(stage.cluster, database, script, 1, 1 if stage.quick else 3)[0]

        database.sql(BY_HAND)
        for shape, script in SHAPES.items():
            runs = pgbench.alternate(stage.rounds, {"ours": lambda: run("acemq.outbox_trigger('changes')", script),
                                                    "by hand": lambda: run("by_hand()", script)})
            yield figure("trigger", f"outbox_trigger, {shape}", "us", runs["ours"], runs["by hand"], "lower", 1.0, 0.7)


if __name__ == "__main__":
    with Cluster(pgbench.QUIET_SETTINGS) as server:
        for result in measure(types.SimpleNamespace(cluster=server, quick=True, rounds=5)):
            print("{name}: {ours:.1f} us, by hand {baseline:.1f} us, ratio {ratio:.2f}".format(**result))
