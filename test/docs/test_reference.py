"""docs/reference/functions.md lists the functions as the catalog has them, each with an example that runs."""

import contextlib
import os
import re
import subprocess

import pytest

from managed import OWNER, Relay
from page_runner import key_file_of, left_as_it_was, owners_database, run_block
from pages import REFERENCE, TOP, blocks, is_run, prose, text_of
from psql import Psql

PAGE = REFERENCE / "functions.md"


@pytest.mark.extension_only("the page is made from the catalog of the extension, which has every feature")
def test_the_list_of_functions_is_current(cluster):
    with cluster.database("reference") as database:
        environment = dict(os.environ, **cluster.environment(database.name), PYTHONIOENCODING="utf-8")
        environment["PATH"] = cluster.bin + os.pathsep + environment["PATH"]
        written = subprocess.check_output([TOP / "dev/make-reference", "--print"], env=environment, encoding="utf-8")
        there = database.sql("SELECT DISTINCT proname FROM pg_proc"
                             " WHERE pronamespace = 'acemq'::regnamespace AND proname !~ '^_'")
    page = text_of(PAGE)
    assert page == written, "run: dev/run test/lib/serve.py --database reference dev/make-reference"
    assert sorted(re.findall(r"^### (\w+)$", page, re.M)) == sorted(name for (name,) in there)


def entries():
    """(name, text, blocks of the example) of each function, in the page's order."""
    page, examples = text_of(PAGE), [block for block in blocks(PAGE) if is_run(block)]
    for entry in re.finditer(r"^### (\w+)\n.*?(?=^##|\Z)", page, re.M | re.S):
        first, last = (page.count("\n", 0, position) for position in entry.span())
        yield entry[1], entry[0], [block for block in examples if first < block.line <= last]


def test_every_function_has_an_example():
    found = {name: "\n".join(line for block in example for line in block.lines) for name, _, example in entries()}
    assert len(found) > 90
    assert [name for name, example in found.items() if f"acemq.{name}(" not in example] == []


def names_in_linked_tables(text):
    """The names in the first column of the tables whose own headings the text links to."""
    names = set()
    for path, place in re.findall(r"\]\(([\w./-]*)#([\w-]+)\)", text):
        page = prose(REFERENCE / path if path else PAGE)
        for heading, section in re.findall(r"^#+ ([^\n]*)(.*?)(?=^#|\Z)", page, re.M | re.S):
            if heading.lower().replace(" ", "-") == place:
                cells = " ".join(re.findall(r"^\| ([^|]*) \|", section, re.M))
                names.update(re.findall(r"`(\w+)[^`]*`", cells))
    return names


@pytest.mark.extension_only("its catalog has every function")
def test_every_optional_argument_is_explained(module_db):
    """Below its example, the entry names it in backticks, or links to a table with a row for it."""
    optional = module_db.sql(
        "SELECT DISTINCT proname, unnest(proargnames[pronargs - pronargdefaults + 1:pronargs])"
        " FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace AND proname !~ '^_' ORDER BY 1, 2")
    assert len(optional) > 200
    explained = {}
    for name, text, _ in entries():
        notes = text.rpartition("```")[2]
        explained[name] = {*re.findall(r"`(\w+)(?:`| =>)", notes), *names_in_linked_tables(notes)}
    missing = [f"{name}({argument})" for name, argument in optional if argument not in explained[name]]
    assert not missing, f"{len(missing)} are not explained: {', '.join(missing)}"


@contextlib.contextmanager
def extension(cluster, vhost, relay_settings):
    """A session in a database that sends, and the function that ends the sending as testing.md says."""
    keys = cluster.secret_file("keys", key_file_of(TOP / "docs/outbox/encryption.md"))
    settings = {**relay_settings(vhost), "acemq.key_file": keys, "acemq.outbox_retention": "1d"}
    with left_as_it_was(cluster), cluster.database("examples", settings) as database:
        with contextlib.closing(Psql(database)) as session:
            def stop_sending():
                database.sql("ALTER DATABASE examples SET acemq.relay = off")
                database.restart_worker()
                session.run("\\c")

            yield session, stop_sending


@contextlib.contextmanager
def plain(cluster, vhost, _):
    """The same, as an owner who is no superuser."""
    with owners_database(cluster) as (database, session), Relay(database, vhost, PGUSER=OWNER) as relay:
        database.sql("UPDATE acemq.settings SET outbox_retention = '1d'")

        def stop_sending():
            relay.stop()
            database.sql("DELETE FROM acemq.relays")

        yield session, stop_sending


@pytest.mark.both_installs
def test_the_examples(cluster, broker, relay_settings, install):
    installed = plain if install == "plain" else extension
    with installed(cluster, broker.vhost(), relay_settings) as (session, stop_sending):
        for name, text, example in entries():
            if name == "test_reset":
                stop_sending()
            if installed is extension or not re.search(r"Extension\sonly", text):
                for block in example:
                    run_block(session, PAGE, block, "\n".join(block.lines))
