import pytest

from cluster import fetch
from publishing import TABLES


@pytest.fixture
def session(both_installs, module_session):
    """An open transaction with the tables of publishing.py, in a database that does not send."""
    fetch(module_session, TABLES)
    return module_session


@pytest.fixture
def shop(both_installs, offline):
    """The same tables, committed."""
    offline.sql(TABLES)
    return offline


@pytest.fixture
def live_shop(both_installs, db):
    """The same tables in a database that sends and consumes.  The queue `all` gets the exchange `x`."""
    db.vhost.declare("all", exchange="x")
    db.sql(TABLES)
    if db.is_plain:
        db.serve("postgres")
    return db
