"""The project around the recipe for dbmate, which serves any language."""

import pins
from manual import code_blocks
from stacks import GENERAL_PAGE, RESET, Tool

INSTALL, DEPLOY, TEST_DATABASE = code_blocks(GENERAL_PAGE, "sh", "dbmate")


def set_up(project):
    project.use(pins.npm())
    project.run("mkdir db/migrations\n" + INSTALL)


def migration(project, number, sql):
    return {f"db/migrations/2026010{number}000000_step.sql": f"-- migrate:up\n{sql}\n-- migrate:down\n"}


TOOLS = [Tool("dbmate", set_up, migration, DEPLOY, RESET, takes_template=False, test_database=TEST_DATABASE)]
