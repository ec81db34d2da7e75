"""A scrape with queries.yaml computes each part of the metrics only for the queries that need it."""

import re

import pytest
import yaml

from checks import await_until
from cluster import fetch
from watchers import read

QUERIES = [entry["query"] for entry in yaml.safe_load(read("queries.yaml")).values()]


def series(db, query):
    """The labels of each row, and which of its values are null."""
    return sorted([value if isinstance(value, str) else str(value is None) for value in row] for row in db.sql(query))


@pytest.mark.long_only
def test_a_scrape_counts_the_dead_letters_once(db):
    db.sql("""CREATE FUNCTION work(jsonb) RETURNS void LANGUAGE sql AS '';
              SELECT acemq.consumer_define('rows', 'rows', 'work'), acemq.consumer_pause('rows');
              INSERT INTO acemq.dead_letter (attempts, consumer_id, consumer, run_as, queue, kind,
                                             headers, properties, body)
              SELECT 1, gen_random_uuid(), 'rows', 'postgres', 'rows', 'parked', '{}', '', ''
              FROM generate_series(1, 5000)""")
    db.await_state("idle", "relaying")
    session = db.connect()
    for query in QUERIES:
        fetch(session, query)
    ((rows_read,),) = fetch(session, "SELECT sum(pg_stat_get_xact_tuples_returned(oid)) FROM pg_class"
                                     " WHERE relnamespace = 'acemq'::regnamespace AND relname ~ '^dead_letter'")
    assert 5000 <= rows_read < 6100, "the doctor reads up to 1000 more"

    def differing():
        return [query for query in QUERIES
                if series(db, query) != series(db, re.sub(r"'[a-z_ ]+', true", "'', true", query))]

    # A series may appear between the two queries.
    await_until(lambda: not differing(), 30, differing)
