"""Fixtures of the tests of consumers."""

import pathlib
import subprocess

import pika
import pytest

import processes
from cluster import Database


@pytest.fixture
def undecoded(monkeypatch):
    """Has pika leave received properties encoded, as Message.headers."""
    def keep(properties, encoded, offset=0):
        properties.exact, properties.kinds = encoded[offset:], None

    monkeypatch.setattr(pika.spec.BasicProperties, "decode", keep)


@pytest.fixture
def encoded_db(request, install, cluster, broker, relay_settings):
    if install == "plain":
        yield request.getfixturevalue("plain_db")
        return
    database = Database(cluster, f"any_bytes_{request.param.lower()}")
    database.vhost = broker.vhost()
    cluster.sql(f"CREATE DATABASE {database.name} ENCODING '{request.param}' LOCALE 'C' TEMPLATE template0")
    for setting, text in {**relay_settings(database.vhost), "client_encoding": "UTF8"}.items():
        cluster.sql(f"ALTER DATABASE {database.name} SET {setting} = %s", (text,))
    database.sql("CREATE EXTENSION acemq")
    yield database
    database.drop()


@pytest.fixture
def small_disk(install_cluster):
    """The tablespace "small" on a file system of its own.  The WAL stays outside."""
    cluster = install_cluster
    path = processes.new_dir("disk", cluster.user)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16m", "tmpfs", path], check=True)
    try:
        cluster.sql("CREATE TABLESPACE small LOCATION %s", (processes.make_dir(path + "/small", cluster.user, 0o700),))
        yield pathlib.Path(path)
        cluster.sql("DROP TABLESPACE small")
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)
