"""The test that docs/stacks/typescript.md prints."""

import pytest

import managed
from manual import edited, printed_files
from stack_typescript import CHECK_TYPES, PAGE, drizzle_migration, set_up_drizzle
from stacks import SHARED_FILES, TABLES, Project

pytestmark = pytest.mark.long_only


def test_the_test_on_pglite_passes_until_the_routing_key_is_wrong(tmp_path):
    """PGlite cannot load the extension."""
    project = Project(tmp_path)
    project.write({"db/acemq_install.sql": managed.script(), **SHARED_FILES,
                   **printed_files(PAGE, "place.ts", "place.test.ts")})
    set_up_drizzle(project)
    project.write(drizzle_migration(project, 2, TABLES + "SELECT acemq.grant_access('shop', 'producer');"))
    project.run(f"{CHECK_TYPES} place.test.ts drizzle.config.ts")
    project.run("node --test place.test.ts")

    project.write({"place.ts": edited(project.read("place.ts"), "order.placed", "order.misplaced")})
    assert "AssertionError" in project.run("node --test place.test.ts", succeeds=False)
