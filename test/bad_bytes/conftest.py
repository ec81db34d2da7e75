"""Fixtures of the tests of bad bytes."""

import random

import pytest

from spoiling import SEED


@pytest.fixture
def rng(request):
    return random.Random(f"{SEED} {request.node.name}")


@pytest.fixture
def watched(encoded_db):
    """The database `encoded_db`.  The test fails if a process of its server crashes."""
    # The refused statements would add up to gigabytes of log, which is read whole at the end.
    encoded_db.cluster.sql(f'ALTER DATABASE "{encoded_db.name}" SET log_min_error_statement = panic')
    mark = encoded_db.cluster.log_mark()
    yield encoded_db
    assert "terminated by signal" not in encoded_db.cluster.log_since(mark)
