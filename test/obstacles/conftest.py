"""Fixtures for the tests that make the claims of acemq-relay themselves."""

import pytest

from managed import plain_database


@pytest.fixture
def plain(bare_cluster):
    bare_cluster.ensure_running()
    with plain_database(bare_cluster, "backlog") as db:
        db.sql("UPDATE acemq.settings SET retry_delay_max = '1 h'")
        yield db
