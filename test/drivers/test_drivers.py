"""The programs of docs/how-to/drivers.md run as printed, and their messages arrive intact."""

import json
import os
import pathlib
import re
import subprocess
import sys

import pytest

pytestmark = pytest.mark.long_only

PAGE = pathlib.Path(__file__).parents[2] / "docs/how-to/drivers.md"

# By the language of the block: its file, and the shell command that runs it.
PROGRAMS = {
    "python": ("send.py", f"{sys.executable} send.py"),
    "js": ("send.mjs", "npm install --prefix . --ignore-scripts --no-audit --no-fund pg@8 && node send.mjs"),
    "java": ("Send.java", "java -cp /usr/share/java/postgresql.jar Send.java"),
    "ruby": ("send.rb", "/usr/bin/ruby send.rb"),
    "go": ("send.go", "GO111MODULE=off GOPATH=/usr/share/gocode GOCACHE=$PWD/cache CGO_ENABLED=0 go run send.go"),
}


@pytest.fixture
def run(db, tmp_path):
    """Runs a program as a producer that logs in over TCP."""
    db.vhost.declare("all", "orders")
    db.sql("CREATE ROLE driver LOGIN PASSWORD 'secret'; SELECT acemq.grant_access('driver', 'producer')")
    port = db.cluster.port
    environment = dict(os.environ, PGHOST="127.0.0.1", PGPORT=str(port), PGDATABASE=db.name, PGUSER="driver",
                       PGPASSWORD="secret",
                       JDBC_URL=f"jdbc:postgresql://127.0.0.1:{port}/{db.name}?user=driver&password=secret")

    def run_program(language, source):
        file, command = PROGRAMS[language]
        (tmp_path / file).write_text(source, encoding="utf-8")
        subprocess.run(command, shell=True, cwd=tmp_path, env=environment, check=True, timeout=600)
        db.sql("SELECT acemq.outbox_sweep('60 s')")
        return db.vhost.drain("all")

    yield run_program
    db.sql("DROP OWNED BY driver; DROP ROLE driver")


@pytest.mark.parametrize("language", PROGRAMS)
def test_program(run, language):
    (source,) = re.findall(rf"^```{language}\n(.*?)^```", PAGE.read_text(encoding="utf-8"), re.M | re.S)
    packed, placed = sorted(run(language, source), key=lambda message: message.routing_key)
    assert json.loads(placed.body) == {"id": 1}
    assert (placed.headers["tenant"], placed.properties.expiration) == ("acme", "90000")
    assert (packed.body, packed.properties.content_type) == (b"\x08\x96\x01", "application/x-protobuf")


def test_the_query_cache_of_active_record(run):
    messages = run("ruby", """
        require "active_record"
        ActiveRecord::Base.establish_connection(adapter: "postgresql", database: ENV["PGDATABASE"])
        db = ActiveRecord::Base.connection
        db.cache do
          2.times { db.select_value("SELECT acemq.outbox_add('orders', 'cached', '1')") }
          2.times { db.exec_query("SELECT acemq.outbox_add('orders', 'exec', '1')") }
          2.times { db.uncached { db.select_value("SELECT acemq.outbox_add('orders', 'uncached', '1')") } }
        end""")
    assert [message.routing_key for message in messages] == ["cached", "exec", "exec", "uncached", "uncached"]
