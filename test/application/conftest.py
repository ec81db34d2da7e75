"""Fixtures of the tests that use acemq as an application does."""

import uuid

import pytest

from managed import installed_database


@pytest.fixture
def offline(cluster, install):
    """A new database without a broker."""
    cluster.ensure_running()
    with installed_database(cluster, f"offline_{uuid.uuid4().hex[:8]}", install) as database:
        yield database


@pytest.fixture
def database(module_db, both_installs):
    return module_db


@pytest.fixture
def app(database):
    """Each test is one transaction, as an application's would be."""
    database.sql("BEGIN")
    yield database
    database.sql("ROLLBACK")
