"""Fixtures: a database that relays, watched by the exporter and Prometheus, with the shipped files of monitoring/."""

import contextlib
import functools
import os
import re
import sys
import types

import pytest

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))

import ladder  # noqa: E402
import managed  # noqa: E402
from every_pattern import use_every_pattern  # noqa: E402
from scrape_cache import ScrapeCache  # noqa: E402
from watchers import Exporter, Prometheus, impatient, read  # noqa: E402


@contextlib.contextmanager
def watch(cluster, broker, install):
    """A database with a queue that its relay is connected to, and the role that the page tells to make."""
    with managed.relaying_database(cluster, "shop", broker.vhost(), on=install) as shop:
        shop.queue = shop.vhost.declare("events", exchange="orders", binding="order.*")
        shop.await_state("idle", "relaying")
        ladder.await_consuming(shop)
        use_every_pattern(shop)
        shop.sql("SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters")  # or an alert fires
        for statements in re.findall(r"```sql\n(.*?)```", read("README.md"), re.S):
            shop.sql(statements)
        shop.sql("ALTER ROLE prometheus PASSWORD 'sesame'")
        source = f"postgresql://prometheus:sesame@127.0.0.1:{cluster.port}/shop?sslmode=disable"
        with Exporter(source) as exporter, ScrapeCache(exporter) as cache, \
                Prometheus(cache.server_port, impatient(read("alerts.yaml"))) as prometheus:
            yield types.SimpleNamespace(shop=shop, source=source, exporter=exporter, prometheus=prometheus)


@pytest.fixture(scope="module")
def watched_installs(broker):
    with contextlib.ExitStack() as stack:
        yield functools.cache(lambda cluster, install: stack.enter_context(watch(cluster, broker, install)))


@pytest.fixture
def watched(watched_installs, install_cluster, install):
    return watched_installs(install_cluster, install)


@pytest.fixture
def shop(watched):
    return watched.shop


@pytest.fixture
def source(watched):
    return watched.source


@pytest.fixture
def exporter(watched):
    return watched.exporter


@pytest.fixture
def prometheus(watched):
    return watched.prometheus
