"""A fixture through which the tests of a file share a database for each install.  A conftest.py imports it."""

import contextlib

import pytest

import managed


@pytest.fixture(scope="module")
def once_per_install():
    """Takes a generator function, as for a fixture, and returns what it has yielded for the running test's install."""
    made = {}
    with contextlib.ExitStack() as stack:
        def once(make):
            key = make.__qualname__, managed.install
            if key not in made:
                made[key] = stack.enter_context(contextlib.contextmanager(make)())
            return made[key]

        yield once
