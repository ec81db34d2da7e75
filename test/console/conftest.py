"""Fixtures of the console's tests.  None of these tests is quick, so only the gate needs the browser."""

import contextlib

import pytest

from browser import chromium, opened
from console import Console, as_operator


@pytest.fixture(scope="module")
def browser():
    """Playwright occupies the thread's event loop, so it must not outlast the file."""
    with chromium() as started:
        yield started


@pytest.fixture
def console(module_db):
    with Console(as_operator(module_db)) as started:
        yield started


@pytest.fixture
def visit(browser):
    """Function of databases: a tab that shows their console, which runs as a role that has only `operator`."""
    with contextlib.ExitStack() as stack:
        def open_tab(*databases, options=(), **tab_options):
            dbnames = [db if isinstance(db, str) else as_operator(db) for db in databases]
            started = stack.enter_context(Console(*dbnames, options=options))
            return stack.enter_context(opened(browser, started.link, **tab_options))

        yield open_tab
