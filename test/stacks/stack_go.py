"""The projects around the recipes of docs/stacks/go.md."""

import functools
import shutil

import managed
import pins
from manual import code_block, edited
from stacks import RESET, TABLES, Orm, Route, Sender, Tool

PAGE = "stacks/go.md"
MODULE = ["go.mod", "go.sum"]
ONLY_POSTGRES = "no_clickhouse,no_libsql,no_mssql,no_mysql,no_sqlite3,no_vertica,no_ydb"
PGX = ["github.com/jackc/pgx/v5", "github.com/jackc/pgx/v5/pgxpool"]

MAIN = """
// fail lets the transaction of the last sale return an error after all its work.
func fail[Tx any](sale Sale, work func(Tx) error) func(Tx) error {
    return func(tx Tx) error {
        if err := work(tx); err != nil || sale.Total != 40 {
            return err
        }
        return fmt.Errorf("out of stock")
    }
}

func main() {
    ctx, url := context.Background(), os.Args[1]
    db, err := %s
    if err != nil {
        panic(err)
    }
    due := time.Date(2040, 1, 15, 12, 0, 0, 0, time.UTC).Local()
    for _, total := range []int32{10, 20, 30, 40} {
        if err := place(ctx, db, Sale{Total: total}, due); err != nil {
            fmt.Println("failed", total, err)
        }
    }
}
"""


def set_up_goose(project):
    """The tools of go.mod are goose and sqlc."""
    project.use(pins.install("go-tools", MODULE, f"go build -tags={ONLY_POSTGRES} -o bin/ tool", pins.go().environment))
    project.run("mkdir -p db/migrations\n" + code_block(PAGE, "sh", "Install"))


def goose_migration(project, number, sql):
    text = f"-- +goose Up\n-- +goose StatementBegin\n{sql}-- +goose StatementEnd\n"
    return {f"db/migrations/{number:05}_step.sql": text}


def use_module(project):
    project.use(pins.go())
    for file in MODULE:
        shutil.copy(pins.PINNED / file, project.directory)


def compile_recipes(project, code, packages):
    use_module(project)
    imports = "".join(f'import "{name}"\n' for name in ["context", "encoding/json", "fmt", "os", "time", *packages])
    project.write({"main.go": "package main\n" + imports + code_block(PAGE, "go", containing="type Sale") + code})
    project.run("go build -o shop")


def program(mode, project, recipe, packages=PGX, connect="pgxpool.New(ctx, url)"):
    failing = edited(edited(recipe, "func(tx", "fail(sale, func(tx"), "\n\t})\n", "\n\t}))\n")
    compile_recipes(project, failing + MAIN % connect, packages)
    return f'./shop "$DATABASE_URL&default_query_exec_mode={mode}"'


def build_gorm(mode, project, recipe):
    return program(mode, project, recipe, ["gorm.io/driver/postgres", "gorm.io/gorm"], "gorm.Open(postgres.Open(url))")


def build_sqlc(mode, project, recipe):
    """sqlc reads goose's migrations, which here have the files of both installs."""
    project.write({
        "db/acemq_install.sql": managed.script(),
        **goose_migration(project, 2, "CREATE EXTENSION IF NOT EXISTS acemq;\n" + TABLES),
        "db/queries.sql": code_block(PAGE, "sql", "sqlc"),
        "sqlc.yaml": """
            version: "2"
            sql:
              - engine: postgresql
                schema: db/migrations
                queries: db/queries.sql
                gen: {go: {out: store, sql_package: pgx/v5}}
        """})
    set_up_goose(project)
    project.run("sqlc generate")
    return program(mode, project, recipe, [*PGX, "github.com/jackc/pgx/v5/pgtype", "shop/store"])


# Each recipe runs in pgx's default mode, and in one for poolers, which encodes arguments without knowing their types.
ORMS = [
    Orm(f"{name}-{mode}", code_block(PAGE, "go", name, "func place"),
        functools.partial(edited, old=inside, new=outside), functools.partial(build, mode))
    for name, inside, outside, build in [("pgx", "tx.Exec", "db.Exec", program),
                                         ("GORM", "tx.Exec", "db.Exec", build_gorm),
                                         ("sqlc", "queries.Announce", "store.New(db).Announce", build_sqlc)]
    for mode in ("cache_statement", "simple_protocol")
]

TOOLS = [Tool("goose", set_up_goose, goose_migration, code_block(PAGE, "sh", "Deploy and roll back"), RESET,
              test_database=code_block(PAGE, "sh", "Test"))]

# ---- a row's changes ----

WRITER = """
func main() {
    ctx := context.Background()
    db, _ := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
    for {
        var id int64
        var amount int32
        _, err := fmt.Scanln(&id, &amount)
        if err != nil {
            return
        } else if id == 0 {
            err = place(ctx, db, Sale{Total: amount}, time.Now().Add(time.Hour))
        } else {
            err = addToTotal(ctx, db, id, amount)
        }
        if err != nil {
            fmt.Println("failed", err)
        } else {
            fmt.Println("done")
        }
    }
}
"""


def build_writer(project, recipes):
    compile_recipes(project, recipes + WRITER, PGX)
    return "./shop"


def build_route(project):
    use_module(project)
    project.run("go build -o reports")
    return "./reports"


def lint(project):
    use_module(project)
    assert project.run("gofmt -d .") == ""
    project.run("go vet")


SWALLOW = "receipt := ", 'if sale.Total != nil && *sale.Total == -1 { tx.Exec(ctx, "SELECT 1 / 0"); return nil }; '
THROWS = """
    switch kind := *message.CorrelationID; kind {
    case "login", "row", "invalid":
        return fmt.Errorf("cause: %s: %w", kind, pgx.ErrNoRows)
    case "crash":
        panic("cause: crash")
    case "amounts":
        var payload struct{ Amounts []json.Number }
        json.Unmarshal(message.Payload, &payload)
        return fmt.Errorf("%w: %v", ErrRejected, payload.Amounts)
    case "envelope":
        return fmt.Errorf("%w: %s %d %s %s", ErrRejected, *message.ID, message.Version, message.Type, kind)
    case "rejected":
        return fmt.Errorf("%w: no such customer", ErrRejected)
    case "unavailable":
        return fmt.Errorf("could not charge: %w", Unavailable("the provider is down", 29.5e9))
    case "postponed":
        return Postponed("not yet", 86400e9)
    case "overdue":
        return Postponed("not yet", -3e9)
    }
"""
ROUTES = [Route("Go", PAGE, "go", build_route, SWALLOW, THROWS, lint)]
SENDERS = [Sender(ROUTES[0], code_block(PAGE, "go", "pgx", "func place") + code_block(PAGE, "go", "Change a row"),
                  build_writer, ("revision + 1", "(SELECT revision + 1 FROM sales WHERE id = $1)"))]
