"""Fixtures of the security tests."""

import pytest

from managed import OWNER
from sharing import once_per_install  # noqa: F401


@pytest.fixture
def queue(db):
    return db.vhost.declare("events", exchange="orders", binding="#")


@pytest.fixture
def given_away(db, queue):
    """The outbox belongs to a role without any rights, db.owner.  In the plain install it always does."""
    db.owner = OWNER if db.is_plain else "table_owner"
    if db.is_plain:
        yield db
        return
    db.sql("CREATE ROLE table_owner LOGIN")
    db.sql("GRANT USAGE ON SCHEMA acemq, public TO table_owner")
    db.sql("GRANT CREATE ON SCHEMA acemq TO table_owner")  # for an index
    db.sql("ALTER TABLE acemq.outbox OWNER TO table_owner")
    yield db
    db.sql("ALTER TABLE acemq.outbox DISABLE TRIGGER ALL")
    # Otherwise the worker could run them as the next owner, and so alter the role while it is being dropped.
    db.sql("DROP FUNCTION IF EXISTS public.note, public.note_trigger CASCADE")
    db.sql("REASSIGN OWNED BY table_owner TO postgres")
    db.sql("DROP OWNED BY table_owner")
    db.sql("DROP ROLE table_owner")
