"""docs/reference/functions.md lists the functions as the catalog has them."""

import os
import re
import subprocess

from pages import TOP, text_of


def test_the_list_of_functions_is_current(cluster):
    with cluster.database("reference") as database:
        environment = dict(os.environ, **cluster.environment(database.name), PYTHONIOENCODING="utf-8")
        environment["PATH"] = cluster.bin + os.pathsep + environment["PATH"]
        written = subprocess.check_output([TOP / "dev/make-reference", "--print"], env=environment, encoding="utf-8")
        there = database.sql("SELECT DISTINCT proname FROM pg_proc"
                             " WHERE pronamespace = 'acemq'::regnamespace AND proname !~ '^_'")
    page = text_of(TOP / "docs/reference/functions.md")
    assert page == written, "run: test/lib/serve.py --database reference dev/make-reference"
    assert sorted(re.findall(r"^### (\w+)$", page, re.M)) == sorted(name for (name,) in there)
