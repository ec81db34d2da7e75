"""plpgsql_check finds nothing in the PL/pgSQL functions of either install.  Those that 0.6.0 had are exempt."""

import re

import pytest

from history import extension_script, plain_script

pytestmark = pytest.mark.both_installs

SCRIPTS = {"extension": extension_script, "plain": plain_script}

# A trigger function is checked for each table that has it, and with a table of no columns if none does.
FINDINGS = """
    SELECT DISTINCT format('%%s line %%s: %%s: %%s', p.proname, c.lineno, c.level, c.message)
    FROM pg_proc p
    JOIN pg_language l ON l.oid = p.prolang AND l.lanname = 'plpgsql'
    LEFT JOIN pg_trigger t ON t.tgfoid = p.oid,
    public.plpgsql_check_function_tb(
        p.oid, CASE WHEN p.prorettype = 'trigger'::regtype THEN coalesce(t.tgrelid, 'no_columns'::regclass) ELSE 0 END,
        anyelememttype => 'jsonb', fatal_errors => false, oldtable => t.tgoldtable, newtable => t.tgnewtable) c
    WHERE p.pronamespace = 'acemq'::regnamespace AND p.proname <> ALL (%s)
      -- The placeholder of a function that is gone, or that needs the extension, uses none of its parameters.
      AND p.prosrc !~ '^\\s*BEGIN\\s+RAISE [^;]*;\\s+END\\s*$'
      -- Hot paths assign a result to this variable, because PERFORM would start the executor.
      AND c.message <> 'never read variable "ignored"'
    ORDER BY 1"""


@pytest.fixture
def checked(cluster, module_db, install):
    """A database with the install, and the names of the exempt functions."""
    if not cluster.sql("SELECT 1 FROM pg_available_extensions WHERE name = 'plpgsql_check'"):
        pytest.skip("Debian has no plpgsql_check for this server")
    exempt = re.findall(r"FUNCTION acemq\.(\w+)", SCRIPTS[install]("0.6.0").read_text())
    module_db.sql("CREATE EXTENSION IF NOT EXISTS plpgsql_check; CREATE TABLE IF NOT EXISTS no_columns ()")
    return module_db, exempt


def test_new_functions_have_no_findings(checked):
    db, exempt = checked
    assert "\n".join(finding for (finding,) in db.sql(FINDINGS, (exempt,))) == ""


def test_a_planted_fault_is_found(checked):
    db, exempt = checked
    db.sql("""CREATE FUNCTION acemq._planted() RETURNS void LANGUAGE plpgsql AS $$
              DECLARE unused int; BEGIN PERFORM missing FROM acemq.outbox; END $$""")
    found = "\n".join(finding for (finding,) in db.sql(FINDINGS, (exempt,)) if finding.startswith("_planted"))
    db.sql("DROP FUNCTION acemq._planted")
    assert 'column "missing" does not exist' in found and 'unused variable "unused"' in found
