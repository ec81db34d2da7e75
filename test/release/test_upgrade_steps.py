"""The changelog's query finds what needs a step before the upgrade to 2.0.0, and nothing else."""

import re

import pytest

from cluster import fetch
from history import TOP
from upgrades import filling, upgrading

pytestmark = pytest.mark.both_installs

DEFINITIONS = """
    CREATE TABLE guarded (id int PRIMARY KEY);
    CREATE TABLE public_rows (id int PRIMARY KEY);
    ALTER TABLE guarded ENABLE ROW LEVEL SECURITY;
    CREATE TRIGGER state AFTER INSERT ON guarded
    FOR EACH ROW EXECUTE FUNCTION acemq.state_trigger('', 'guarded', 'guarded', 'id');
    CREATE TRIGGER state AFTER INSERT ON public_rows
    FOR EACH ROW EXECUTE FUNCTION acemq.state_trigger('', 'public', 'public_rows', 'id');
    CREATE TRIGGER event AFTER INSERT ON public_rows FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('changes');
    CREATE FUNCTION one(jsonb) RETURNS void LANGUAGE sql AS '';
    CREATE FUNCTION other(jsonb) RETURNS void LANGUAGE sql AS '';
    SELECT acemq.state_define('', 'defined', 'public_rows', '{"public_rows": "SELECT changed.id"}'),
           acemq.consumer_define('gaps', 'q1', 'one', '{"ordered_by": "header:key"}'),
           acemq.consumer_define('chosen', 'q0', 'one', '{"ordered_by": "header:key", "on_error": "dead_letter"}'),
           acemq.consumer_define('stops', 'q2', 'one', '{"ordered_by": "header:key", "on_error": "stop"}'),
           acemq.consumer_define('first', 'q3', 'one'), acemq.consumer_define('second', 'q3', 'other'),
           acemq.consumer_define('order', 'q4', 'one'), acemq.consumer_define('order:paid', 'q5', 'one'),
           acemq.schema_register('paid', 'json-schema', '{}'), acemq.schema_register('old', 'protobuf', 'x'),
           acemq.outbox_add('shop', 'unread', '{}', ordering_key => 'a'),
           acemq.schedule_in('1 day', 'shop', 'later', '{}', ordering_key => 'c'),
           acemq.outbox_add('shop', 'fresh', '{}', ordering_key => 'b'), acemq.outbox_add('shop', 'keyless', '{}');
    UPDATE acemq.outbox SET attempts = 10, retired_at = now() WHERE routing_key IN ('unread', 'keyless')"""


@pytest.mark.long_only
def test_the_query_finds_what_is_affected(own_cluster, install):
    query = re.search(r"### Find what is affected.*?```sql\n(.*?)```", (TOP / "CHANGELOG.md").read_text(), re.S)[1]
    expected = {*(("failed or scheduled event", f"shop {key}") for key in ("unread", "later")),
                ("state_trigger under row security", "guarded"),
                ("outbox_trigger", "public_rows"), ("ordered consumer", "gaps"), ("JSON schema", "paid"),
                *(("second handler or nested scope", name) for name in ("first", "second", "order:paid"))}
    with upgrading(own_cluster, install, "1.5.0") as (db, session, _):
        with filling(db):
            fetch(session, DEFINITIONS)
        if install == "extension":
            fetch(session, """SELECT acemq.consumer_define('reader', 's', 'one', '{"stream_offset": "first"}')""")
            expected.add(("stream reader", "reader"))
        assert set(fetch(session, query)) == expected
