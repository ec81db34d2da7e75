"""0.9.0 left negative attempts in a message that an early try had sent."""

import pytest

from cluster import fetch
from upgrades import upgrading


@pytest.mark.long_only
@pytest.mark.both_installs
def test_an_upgrade_corrects_them(own_cluster, install):
    with upgrading(own_cluster, install, "0.9.0") as (db, session, upgrade):
        db.sql("""INSERT INTO acemq.outbox (exchange, routing_key, body, attempts, next_attempt_at, published_at)
                  VALUES ('early', '', '', -3, now() + interval '4 min', NULL), ('sent', '', '', -2, NULL, now()),
                         ('held', '', '', 4, now() + interval '4 min', NULL);
                  SELECT acemq.relay_resume()""")
        fetch(session, upgrade)
        assert db.value("SELECT attempts FROM acemq.outbox WHERE exchange = 'sent'") == 2
        assert db.sql("SELECT exchange, attempts FROM acemq.outbox_claim()") == [("early", 3)]
