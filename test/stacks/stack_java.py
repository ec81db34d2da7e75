"""The projects around the recipes of docs/stacks/java.md."""

import pins
from manual import code_block
from stacks import PASSWORD, RESET, Tool

PAGE = "stacks/java.md"


def set_up_liquibase(project):
    project.use(pins.install("npm", [], "npm install --prefix . --ignore-scripts liquibase@4.28.1", {},
                             "node_modules/liquibase/dist/liquibase"))
    project.write({"changelog.yaml": code_block(PAGE, "yaml") + "  - includeAll: {path: changes}\n"})
    project.environment.update(LIQUIBASE_COMMAND_URL=project.environment["JDBC_URL"],
                               LIQUIBASE_COMMAND_USERNAME="shop", LIQUIBASE_COMMAND_PASSWORD=PASSWORD)


def liquibase_migration(project, number, sql):
    return {f"changes/{number}.yaml": f"""
        databaseChangeLog:
          - changeSet:
              id: step-{number}
              author: shop
              changes:
                - sqlFile: {{path: db/{number}.sql, encoding: UTF-8, splitStatements: false, stripComments: false}}
    """}


TOOLS = [Tool("Liquibase", set_up_liquibase, liquibase_migration, code_block(PAGE, "sh"), RESET, prints=())]
