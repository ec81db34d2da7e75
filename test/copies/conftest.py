import pytest

from cluster import fetch
from publishing import TABLES


@pytest.fixture
def session(both_installs, module_db):
    """An open transaction with the tables of publishing.py, in a database that does not send."""
    connection = module_db.connect()
    fetch(connection, TABLES)
    yield connection
    connection.close()


@pytest.fixture
def shop(both_installs, offline):
    """The same tables, committed."""
    offline.sql(TABLES)
    return offline
