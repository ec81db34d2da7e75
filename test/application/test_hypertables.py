"""outbox_trigger() on a TimescaleDB hypertable publishes under the hypertable's name, not the chunk's."""

import json
import os
import subprocess

import pytest

from cluster import Cluster, bin_dir
from managed import installed_database

TRIGGER = """CREATE TRIGGER publish AFTER INSERT OR UPDATE OR DELETE ON {}
             FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('changes')"""


def take_events(db):
    """The routing key, the source and the table in the ordering key, for each message so far."""
    rows = db.sql("WITH taken AS (DELETE FROM acemq.outbox RETURNING *)"
                  " SELECT routing_key, convert_from(body, 'UTF8'), split_part(ordering_key, ':', 1)"
                  " FROM taken ORDER BY id")
    return [(key, "{schema}.{table}".format(**json.loads(body)["source"]), lane) for key, body, lane in rows]


def named(table, *operations):
    return [(f"{table}.{operation}", table, table) for operation in operations]


@pytest.mark.both_installs
def test_tables_that_are_made_like_chunks(cluster, install):
    with installed_database(cluster, "hypertables", install) as db:
        db.sql("CREATE SCHEMA _timescaledb_internal; CREATE TABLE readings (id int); CREATE TABLE untriggered (id int);"
               + TRIGGER.format("readings"))
        for child, parent, publishes_as_parent in [("_timescaledb_internal._hyper_1_1_chunk", "readings", True),
                                                   ("_timescaledb_internal.renamed", "readings", True),
                                                   ("public.moved_12_chunk", "readings", True),
                                                   ("public.ordinary_child", "readings", False),
                                                   ("public.file_chunk", "readings", False),
                                                   ("_timescaledb_internal._hyper_2_2_chunk", "untriggered", False)]:
            db.sql(f"CREATE TABLE {child} (PRIMARY KEY (id)) INHERITS ({parent}); {TRIGGER.format(child)};"
                   f"INSERT INTO {child} VALUES (1); UPDATE {child} SET id = 1; DELETE FROM {child}")
            name = "public.readings" if publishes_as_parent else child
            assert take_events(db) == named(name, "insert", "update", "delete")


@pytest.mark.long_only
def test_timescaledb(install):
    share = subprocess.check_output([os.path.join(bin_dir(), "pg_config"), "--sharedir"], text=True).strip()
    if not os.path.exists(f"{share}/extension/timescaledb.control"):
        pytest.skip("TimescaleDB is not installed; Debian's forky has it")
    settings = {"timescaledb.max_background_workers": 2}
    with Cluster(settings, preload="timescaledb, acemq") as server, \
            installed_database(server, "hypertables", install) as db:
        db.sql("CREATE EXTENSION timescaledb")
        db.sql("""CREATE TABLE readings (sensor int, at date, value int, PRIMARY KEY (sensor, at));
                  SELECT create_hypertable('readings', by_range('at', interval '1 day'));
                  INSERT INTO readings VALUES (1, '2030-01-01', 0);""" + TRIGGER.format("readings"))
        db.sql("INSERT INTO readings VALUES (2, '2030-01-01', 0), (1, '2030-02-01', 0);"
               "UPDATE readings SET value = 1 WHERE sensor = 1; DELETE FROM readings")
        assert db.value("SELECT count(*) FROM show_chunks('readings')") == 2
        assert db.value("SELECT count(DISTINCT ordering_key) FROM acemq.outbox") == 3
        assert take_events(db) == named("public.readings", *["insert"] * 2, *["update"] * 2, *["delete"] * 3)
