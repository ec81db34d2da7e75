"""The projects around the recipes of docs/stacks/typescript.md."""

import pins
from manual import code_blocks, printed_files
from stacks import RESET, Tool

PAGE = "stacks/typescript.md"
DEPLOY, TEST_DATABASE = code_blocks(PAGE, "sh", "Knex")


def set_up_knex(project):
    project.use(pins.install("npm", [], "npm install --prefix . --ignore-scripts dbmate@2 knex@3 pg@8", {},
                             "node_modules/.bin"))
    project.write({"package.json": "{}"})
    project.write(printed_files(PAGE, "knexfile.js", "migrations/20260101000000_acemq.js", "seeds/acemq.js"))


def knex_migration(project, number, sql):
    return {f"migrations/2026010{number}000000_step.js": f"""
        exports.up = (knex) => knex.raw(require("node:fs").readFileSync("db/{number}.sql", "utf8"));
        exports.down = () => Promise.resolve();
    """}


TOOLS = [Tool("Knex", set_up_knex, knex_migration, DEPLOY, RESET, test_database=TEST_DATABASE)]
