"""Fixtures of the tests that use acemq as an application does."""

import uuid

import pytest


@pytest.fixture
def offline(cluster):
    """A database with the extension and no broker."""
    cluster.ensure_running()
    with cluster.database(f"offline_{uuid.uuid4().hex[:8]}") as database:
        yield database
