"""docs/internals lists the tables of both installs, and managed/README.md the functions that acemq-relay calls."""

import os
import re
import subprocess

import pytest

from managed import program
from pages import TOP, files, prose, text_of

INTERNALS = TOP / "docs/internals"


@pytest.mark.compares_installs
def test_the_list_of_tables_is_current(cluster):
    with cluster.database("tables", extensions=[]) as database:
        path = os.pathsep.join([os.path.dirname(program()), cluster.bin, os.environ["PATH"]])
        environment = {**os.environ, **cluster.environment(database.name), "PATH": path}
        written = subprocess.check_output([TOP / "dev/make-tables", "--print"], env=environment, encoding="utf-8")
    assert text_of(INTERNALS / "tables.md") == written, "run: dev/run test/lib/serve.py dev/make-tables"


def test_the_calls_of_the_program_are_listed():
    sources = re.sub(r"/\*.*?\*/", "", "".join(map(text_of, files("managed/**/*.[ch]"))), flags=re.S)
    called = set(re.findall(r"acemq\.(_\w+)\(", sources))
    # A hint can name a public function too, but not as a part of a statement.
    called |= set(re.findall(r"(?:SELECT |FROM |\()acemq\.(\w+)\(", sources))
    assert len(called) > 30
    assert set(re.findall(r"`(\w+)\(\)`", prose(TOP / "managed/README.md"))) == called
