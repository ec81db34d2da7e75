"""acemq.settings beside the extension's settings of the same names."""

import pathlib
import re

import pytest

from cluster import Cluster, fetch
from managed import OWNER, plain_database, script

ROOT = pathlib.Path(__file__).parents[2]
IN_FORCE = """
    SELECT acemq.idempotency_claim('lease'), acemq.idempotency_confirm('retention'), acemq.outbox_add('', 'q', '1');
    SELECT (SELECT array_agg((expires_at - recorded_at)::text ORDER BY message_id) FROM acemq.idempotency), origin
    FROM acemq.outbox"""


@pytest.mark.long_only
@pytest.mark.parametrize("preload, settings", [(None, {}), ("acemq", {}), ("acemq", {
    "acemq.idempotency_lease": "9s", "acemq.idempotency_retention": "9s", "acemq.origin": "server",
    "acemq.max_body_size": "1kB", "acemq.claim_check_threshold": "0"})], ids=["bare", "preloaded", "configured"])
def test_only_a_session_overrides_the_table(preload, settings):
    with Cluster(settings, preload) as server, plain_database(server, "plain") as db:
        db.sql("UPDATE acemq.settings SET idempotency_lease = '1s', idempotency_retention = '2s', origin = 'table'")
        session = db.connect(user=OWNER)
        assert fetch(session, IN_FORCE) == [(["00:00:01", "00:00:02"], "table")]
        session.rollback()

        # These two times are the library's defaults.
        fetch(session, "SET acemq.idempotency_lease = '5min'; SET acemq.idempotency_retention = 86400;"
                       "SET acemq.origin = 'session'")
        assert fetch(session, IN_FORCE) == [(["00:05:00", "1 day"], "session")]
        fetch(session, "TRUNCATE acemq.identity, acemq.outbox, acemq.settings, acemq.schema_registry_seq")
        assert fetch(session, "SELECT state FROM acemq.status") == [("starting",)]


def test_the_script_uses_no_setting_that_the_library_would_refuse(cluster):
    used = set(re.findall(r"(?:set_config|current_setting)\('(acemq\.\w+)", script()))
    assert used and used <= {name for (name,) in cluster.sql("SELECT name FROM pg_settings")}


def test_the_manuals_values_mean_the_same_in_both_installs(plain, cluster):
    manual = "".join(page.read_text() for page in [ROOT / "README.md", *ROOT.glob("docs/**/*.md")])
    times = "retry_delay|retry_delay_max|outbox_retention|idempotency_lease|idempotency_retention"
    examples = re.findall(rf"\b({times}) (?:=|TO) '([^']+)'", manual)
    examples += re.findall(rf"^\| `acemq\.({times})` \| ([^|]+) \|", manual, re.M)
    assert len(examples) > 5
    for name, value in examples:
        ((shown,),) = cluster.sql("SELECT set_config(%s, %s, true)", (f"acemq.{name}", value))
        assert plain.value(f"UPDATE acemq.settings SET {name} = %s RETURNING {name} = %s", (value, shown))
