"""Messages that 3.0.0 has left in the outbox leave like new ones: a sender's key is a header, and a view's is not."""

import pytest

from cluster import fetch
from upgrades import upgrading

pytestmark = pytest.mark.both_installs


@pytest.mark.long_only
def test_waiting_messages_get_the_header_unless_they_are_a_views(own_cluster, install):
    with upgrading(own_cluster, install, "3.0.0") as (db, connection, upgrade):
        db.sql("""
            CREATE TABLE t (id text PRIMARY KEY);
            INSERT INTO t VALUES ('a'), (repeat('c', 250));
            SELECT acemq.schedule_in('1 day', 'x', 'order.changed', '1', ordering_key => 'order-1', priority => 9);
            SELECT acemq.outbox_add('x', 'sale.changed', '1', ordering_key => 'x:sale:1');
            SELECT acemq.state_add('x', 'order', 't', id) FROM t;
            DELETE FROM t WHERE id = 'a';
            SELECT acemq.state_add('x', 'order', 't', 'a'::text)""")
        fetch(connection, upgrade)
        assert db.sql("SELECT headers, properties -> 'priority' FROM acemq.test_messages()") == [
            ({"ordering-key": "order-1"}, None), ({"ordering-key": "x:sale:1"}, None), *[({}, None)] * 3]
