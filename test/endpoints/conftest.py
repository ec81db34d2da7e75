"""Fixtures of the tests of endpoints."""

import pytest

from endpoint_app import App, endpoint_relay


@pytest.fixture
def app():
    with App() as application:
        yield application


@pytest.fixture
def relay(db, app):
    """It serves the endpoints that endpoint_app.define() makes."""
    with endpoint_relay(db, app) as process:
        yield process
        print(process.logged())
