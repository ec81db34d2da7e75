"""Fixtures of the tests of deploys."""

import itertools

import pytest

import managed
from consuming import handler

_numbers = itertools.count(1)


@pytest.fixture
def lenient(monkeypatch):
    """The sessions of the test accept warnings, so that it can see what such a deploy does."""
    monkeypatch.setenv("PGOPTIONS", "-c acemq.deploy_strict=off")


@pytest.fixture
def new_db(cluster, install):
    """Function that returns a new database with the handler."""
    databases = []

    def new(with_acemq=True):
        name = f"deploy_files{next(_numbers)}"
        context = (managed.plain_database(cluster, name, with_acemq) if install == "plain"
                   else cluster.database(name, None, ("acemq",) * with_acemq))
        database = context.__enter__()
        databases.append(context)
        if with_acemq:
            handler(database)
        return database

    yield new
    for context in databases:
        context.__exit__(None, None, None)


@pytest.fixture
def shop(db):
    """The database of a sender, on the broker of `db`."""
    with managed.relaying_database(db.cluster, db.name + "_shop", db.vhost) as database:
        yield database
