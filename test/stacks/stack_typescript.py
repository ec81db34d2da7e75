"""The projects around the recipes of docs/stacks/typescript.md.  Node.js runs TypeScript without a build."""

import functools
import json
import re
import shutil

import pins
from manual import DOCS, code_block, edited, printed_files
from stacks import ENDPOINTS, RESET, Orm, Route, Sender, Tool

PAGE = "stacks/typescript.md"
CHECK_TYPES = ("tsc --ignoreConfig --noEmit --strict --skipLibCheck --allowImportingTsExtensions"
               " --module nodenext --types node")
PACKAGE = {"package.json": '{"type": "module"}'}

DRIZZLE_SCHEMA = """
    import { bigint, integer, pgTable } from "drizzle-orm/pg-core";
    export const sales = pgTable("sales", {
      id: bigint({ mode: "number" }).primaryKey().generatedByDefaultAsIdentity(),
      total: integer().notNull(),
      revision: integer().notNull().default(1),
    });
"""

PRISMA_MODEL = """
model Sale {
  id    BigInt @id @default(autoincrement())
  total Int
  revision Int @default(1)
  @@map("sales")
}
"""


def program(project, recipe, connect, close):
    """The statements `connect` define db."""
    *_, last_call = re.findall(r".*acemq\..*;\n", recipe)
    failing = edited(recipe, last_call, last_call + 'if (total === 40) throw new Error("out of stock");\n')
    first_argument = "" if "place(total" in recipe else "db, "
    project.write({**PACKAGE, "main.ts": connect + failing + f"""
        for (const total of [10, 20, 30, 40]) {{
          await place({first_argument}total, new Date("2040-01-15T12:00:00Z"))
            .catch((error) => console.log(`failed ${{total}}: ${{error}}`));
        }}
        await {close};"""})
    project.run(f"{CHECK_TYPES} main.ts")
    return "node main.ts"


def build_prisma_7(project, recipe):
    project.use(pins.npm())
    project.write({**PACKAGE, "schema.prisma": PRISMA_MODEL + """
        datasource db {
          provider = "postgresql"
        }
        generator client {
          provider = "prisma-client"
          output = "generated"
          importFileExtension = "ts"
        }"""})
    # Prisma would download its engine for migrations, which generating a client does not use.
    project.run(f"PRISMA_SCHEMA_ENGINE_BINARY={shutil.which('false')} prisma generate --no-hints")
    return program(project, recipe, """
        import { PrismaPg } from "@prisma/adapter-pg";
        import { PrismaClient } from "./generated/client.ts";
        const db = new PrismaClient({ adapter: new PrismaPg({ connectionString: process.env.DATABASE_URL }) });
    """, "db.$disconnect()")


def build_prisma_8(project, recipe):
    """The package prisma is that of version 7, so this calls the library behind the commands of version 8."""
    project.use(pins.npm())
    project.write({
        "package.json": '{"type": "module", "dependencies": {"@prisma/orm-postgres": "8"}}',
        "contract.prisma": "// use prisma-8\ncapabilities {\n+postgres15\n+postgresDriver\n}" + PRISMA_MODEL,
        "prisma.js": 'import { runOrmBin } from "@prisma/orm-toolchain/cli"; await runOrmBin();',
        "prisma.config.ts": """
            import { definePrismaConfig } from "@prisma/cli-engine";
            import { defineConfig } from "@prisma/orm-postgres/config";
            export default definePrismaConfig({ orm: defineConfig({ contract: "./contract.prisma" }) });
        """})
    project.run("node prisma.js contract emit")
    return program(project, recipe, """
        import postgres from "@prisma/orm-postgres/runtime";
        import { contractFromJson } from "@prisma/orm-postgres/static";
        import type { Contract } from "./contract.d.ts";
        import json from "./contract.json" with { type: "json" };
        const db = postgres({ contract: contractFromJson<Contract>(json), url: process.env.DATABASE_URL! });
    """, "db.close()")


def build_drizzle(driver, project, recipe):
    project.use(pins.npm())
    project.write({"schema.ts": DRIZZLE_SCHEMA})
    return program(project, recipe, f"""
        import {{ drizzle }} from "drizzle-orm/{driver}";
        const db = drizzle(process.env.DATABASE_URL!, {{ schema: {{ sales }} }});
    """, "db.$client.end()")


def build_node_postgres(project, recipe):
    project.use(pins.npm())
    return program(project, recipe, 'import { Pool } from "pg"; const db = new Pool();', "db.end()")


def orm(name, heading, call, build):
    recipe = code_block(PAGE, "ts", heading, "function place")
    return Orm(name, recipe, lambda text: edited(text, f"tx.{call}", f"db.{call}"), build)


ORMS = [
    orm("Prisma7", "Prisma 7", "$queryRaw", build_prisma_7),
    orm("Prisma8", "Prisma 8", "execute", build_prisma_8),
    orm("Drizzle", "Drizzle", "execute", functools.partial(build_drizzle, "node-postgres")),
    orm("Drizzle-Postgres.js", "Drizzle", "execute", functools.partial(build_drizzle, "postgres-js")),
    orm("node-postgres", "node-postgres", 'query("SELECT', build_node_postgres),
]


def set_up_drizzle(project):
    project.use(pins.npm())
    project.write({**PACKAGE, **printed_files(PAGE, "drizzle.config.ts"), "schema.ts": DRIZZLE_SCHEMA})
    project.run(code_block(PAGE, "sh", "Install"))


def drizzle_migration(project, number, sql):
    journal = json.loads(project.read("drizzle/meta/_journal.json"))
    last, tag = journal["entries"][-1], f"{number:04}_step"
    journal["entries"].append({**last, "idx": last["idx"] + 1, "when": last["when"] + 1, "tag": tag})
    return {f"drizzle/{tag}.sql": sql, "drizzle/meta/_journal.json": json.dumps(journal)}


def set_up_knex(project):
    project.use(pins.npm())
    project.write({"package.json": "{}", **printed_files(PAGE, "knexfile.js", "migrations/20260101000000_acemq.js")})


def knex_migration(project, number, sql):
    first = project.read("migrations/20260101000000_acemq.js")
    return {f"migrations/2026010{number}000000_step.js": edited(first, "acemq_install", str(number))}


def for_knex(commands):
    (migrate,) = re.findall(r"`(npx knex .*?)`", (DOCS / PAGE).read_text(encoding="utf-8"))
    return edited(commands, "npx drizzle-kit migrate", migrate)


DEPLOY = code_block(PAGE, "sh", "Deploy and roll back")
TEST_DATABASE = code_block(PAGE, "sh", "Test")

TOOLS = [
    Tool("Drizzle", set_up_drizzle, drizzle_migration, DEPLOY, RESET + code_block(PAGE, "sh", "Reset"),
         test_database=TEST_DATABASE),
    Tool("Knex", set_up_knex, knex_migration, for_knex(DEPLOY), RESET, test_database=for_knex(TEST_DATABASE)),
]

# ---- a row's changes ----

WRITER = """
    import { createInterface } from "node:readline";
    import { eq } from "drizzle-orm";
    import { drizzle } from "drizzle-orm/node-postgres";
    const db = drizzle(process.env.DATABASE_URL!);
    db.$client.on("error", () => {});
    for await (const line of createInterface(process.stdin)) {
      const [id, amount] = line.split(" ").map(Number);
      const work = id ? addToTotal(db, id, amount) : place(db, amount, new Date("2040-01-15"));
      console.log(await work.then(() => "done", (error) => `failed ${error}`));
    }
"""
RECIPES = code_block(PAGE, "ts", "Drizzle", "function place") + code_block(PAGE, "ts", "Change a row")


def build_writer(project, recipes):
    project.use(pins.npm())
    project.write({**PACKAGE, "schema.ts": DRIZZLE_SCHEMA, "main.ts": recipes + WRITER})
    return "node main.ts"


def build_route(project):
    project.use(pins.npm())
    project.write(PACKAGE)
    return "node reports.ts"


def lint(project):
    """The rules are those of the payment example.  This also checks the types of the sender."""
    build_writer(project, RECIPES)
    shutil.copy(ENDPOINTS.parent / "payments/eslint.config.js", project.directory)
    options = {"strict": True, "module": "nodenext", "types": ["node"], "allowImportingTsExtensions": True}
    project.write({"tsconfig.json": json.dumps({"files": ["reports.ts"], "compilerOptions": options})})
    project.run(f"{CHECK_TYPES} reports.ts main.ts && eslint --max-warnings 0 endpoint.ts reports.ts")


SWALLOW = ("await tx.query(\n    `SELECT acemq.outbox_add",
           'if (sale.total === -1) return tx.query("SELECT 1 / 0").catch(() => {}); ')
# Like axios, the first errors carry the status of a provider's answer, and the request with its secrets.
THROWS = """
    const kind = message.correlation_id;
    const status = { login: 401, row: 404, invalid: 422 }[kind];
    if (status) throw Object.assign(new Error(`cause: ${kind}`), { status, auth: process.env.PGPASSWORD });
    if (kind === "crash") throw "cause: crash";
    if (kind === "amounts") throw new Rejected(JSON.stringify(sale.amounts));
    if (kind === "envelope") throw new Rejected(`${message.id} ${message.version} ${message.type} ${kind}`);
    if (kind === "rejected") throw new Rejected("no such customer");
    const { Postponed, Unavailable } = await import("./endpoint.ts");
    if (kind === "unavailable") throw new Unavailable("the provider is down", 29_500);
    if (kind === "postponed") throw new Postponed("not yet", 86_400_000);
    if (kind === "overdue") throw new Postponed("not yet", -3000);
"""
ROUTES = [Route("Express", PAGE, "express", build_route, SWALLOW, THROWS, lint)]
SENDERS = [Sender(ROUTES[0], RECIPES, build_writer, ('.for("update")', ""))]
