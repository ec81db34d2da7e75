"""The extension's pgTAP tests, run against the plain SQL install."""

import pathlib
import re

import pytest

from managed import plain_database

# Descriptions of the assertions that fail: they are about settings, the worker, SECURITY DEFINER, plans or wording.
DIFFERENT = {
    "cancel": ["sweep: this server has no broker URL"],
    "claim_check": ["what the planner is told", "nor the threshold"],
    "external_relay": ["by that index", "not beside the relay in the server"],
    "idempotency": ["a column of another type", "for confirmed too"],
    "identity": [],
    "partition": [],
    "privileges": ["who dumps reads what is dumped", "nor redirects the relay", "nor reads the URL"],
    "retired": [],
    "schedule": ["x-schedule-due-at", "not in a read-only transaction"],
    "schema_registry": [],
}
SETTING = r"acemq\.(max_\w+|retry_delay|outbox_retention|claim_check_threshold)"
CONFIGURE = """
    CREATE EXTENSION pgtap;
    CREATE FUNCTION configure(name text, value text, is_local boolean = true) RETURNS void LANGUAGE plpgsql AS $$
    BEGIN
        EXECUTE format('UPDATE acemq.settings SET %I = %s', name, coalesce(
            CASE WHEN value LIKE '%B' THEN pg_size_bytes(regexp_replace(value, '(?<=[0-9])B', ''))::text END,
            quote_literal(value), 'DEFAULT'));
    END $$"""


def internal_functions(install):
    files = (pathlib.Path(__file__).resolve().parents[2] / "sql" / install).rglob("*.sql")
    return {name for path in files for name in re.findall(r"REPLACE FUNCTION acemq\.(_\w+)", path.read_text())}


# The lists of the privilege sets are the extension's.
PLAIN_ONLY = "|".join(name for name in internal_functions("plain") - internal_functions("extension")
                      if name.startswith(("_consume", "_state_lastval", "_trigger_")))
REWRITES = [
    ("^(WHERE p.pronamespace = 'acemq'::regnamespace) AND r.rolname",
     rf"\1 AND proname !~ '^({PLAIN_ONLY})$' AND r.rolname"),
    (rf"set_config\('{SETTING}'", r"configure('\1'"),
    (rf"current_setting\('{SETTING}'\)", r"(SELECT \1::text FROM acemq.settings)"),
    (rf"^SET (?:LOCAL )?{SETTING} = '?([\w -]+)'?", r"SELECT configure('\1', '\2')"),
    (rf"^RESET {SETTING}", r"SELECT configure('\1', NULL)"),
    ("^CREATE INDEX outbox_unscheduled", "CREATE INDEX IF NOT EXISTS outbox_unscheduled"),
    ("^ALTER TABLE acemq.idempotency ALTER message_id TYPE text;", ""),
]


@pytest.fixture(params=["bare_cluster", pytest.param("cluster", marks=pytest.mark.long_only)])
def plain(request):
    """Also on a server that preloads the library for other databases."""
    server = request.getfixturevalue(request.param)
    server.ensure_running()
    with plain_database(server, "plain") as database:
        yield database


@pytest.mark.quick
@pytest.mark.parametrize("name", DIFFERENT)
def test_pgtap(plain, name):
    server = plain.cluster
    text = (pathlib.Path(__file__).parents[1] / f"pgtap/{name}.sql").read_text()
    for pattern, replacement in REWRITES:
        text = re.sub(pattern, replacement, text, flags=re.M)
    plain.sql(CONFIGURE)
    output = server.run("psql", "-XAtq", "-vON_ERROR_STOP=1", "-h", server.sockets, "-p", str(server.port), "-U",
                        "postgres", "-d", plain.name, "-f", server.secret_file("tap.sql", text))
    failed = re.findall(r"^not ok .*(?:\n#.*)*", output, re.M)
    assert [failure for failure in failed if not any(known in failure for known in DIFFERENT[name])] == []
    assert len(failed) == len(DIFFERENT[name]) or server.settings["shared_preload_libraries"]
    assert f"1..{len(re.findall('^(not )?ok ', output, re.M))}" in output.splitlines()
