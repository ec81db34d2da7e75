"""The error of a statement that must fail."""

import psycopg2
import pytest


def error_of(run, /, *arguments, with_hint=False, **options):
    """The database error that `run` raises, as in error_of(db.sql, query).  `with_hint` demands that it has a hint."""
    with pytest.raises(psycopg2.Error) as raised:
        run(*arguments, **options)
    assert raised.value.diag.message_hint or not with_hint, raised.value
    return raised.value
