"""The test that docs/stacks/rust.md prints."""

import pytest

from manual import code_block, edited
from stack_rust import PAGE, PLACE, migration, set_up
from stacks import TABLES

pytestmark = pytest.mark.long_only


def test_the_test_with_sqlx_fails_until_the_routing_key_is_right(project):
    """sqlx keeps the database of a failed test, and the run that passes drops it."""
    set_up(project)
    project.write(migration(project, 2, TABLES))
    source = project.read("src/main.rs") + PLACE + code_block(PAGE, "rust", "Test")

    project.write({"src/main.rs": edited(source, "order.placed", "order.misplaced")})
    assert "left: []" in project.run("cargo test -q --frozen", succeeds=False)
    project.write({"src/main.rs": source})
    assert "1 passed" in project.run("cargo test -q --frozen")
