"""Databases that take a second or more to prepare, and that several tests need in the same state."""

import contextlib

from cluster import Database


@contextlib.contextmanager
def prepared_database(cluster, name, state, prepare, owner="postgres"):
    """A database on which prepare(db) has run.

    The first test that asks for a `state` gets the database that was prepared, and later ones get a copy.
    A copy is fenced, so this suits the tests that restore a dump or that send nothing.
    """
    db = Database(cluster, name)
    try:
        if cluster.sql("SELECT FROM pg_database WHERE datname = %s", (state,)):
            cluster.sql(f'CREATE DATABASE {name} TEMPLATE "{state}" OWNER {owner} STRATEGY file_copy')
        else:
            cluster.sql(f"CREATE DATABASE {name} TEMPLATE template0 OWNER {owner} STRATEGY file_copy")
            prepare(db)
            db.close()
            cluster.sql(f'CREATE DATABASE "{state}" TEMPLATE {name} STRATEGY file_copy ALLOW_CONNECTIONS false')
        yield db
    finally:
        db.drop()
