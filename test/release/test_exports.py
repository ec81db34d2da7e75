"""The preloaded library shares one namespace with the server and every other extension."""

import subprocess

import pytest

pytestmark = pytest.mark.extension_only("only the extension has a library")

ENTRY_POINTS = {"_PG_init", "Pg_magic_func", "acemq_launcher_main", "acemq_worker_main", "acemq_handler_main",
                "acemq_exporter_main"}


def test_only_what_the_server_looks_up_is_exported(server):
    listing = subprocess.check_output(["nm", "--dynamic", "--defined-only", server.library], text=True)
    exported = {line.split()[-1] for line in listing.splitlines()}
    functions = {name for name in exported if f"pg_finfo_{name}" in exported}
    assert exported - functions - {f"pg_finfo_{name}" for name in functions} == ENTRY_POINTS
    assert {name.partition("_")[0] for name in functions} == {"acemq"}
