"""The projects around the recipes of docs/stacks/rust.md."""

import pins
from manual import code_block, edited, printed_files
from stacks import RESET, Orm, Route, Sender, Tool

PAGE = "stacks/rust.md"
PLACE = code_block(PAGE, "rust", containing="fn place")
RUN = "RUST_LOG=sqlx::postgres::notice cargo run -q --frozen\n"


def use_libraries(project):
    """Cargo would confuse projects of one name in a shared target, so each gets a copy of the compiled libraries."""
    compiled = project.use(pins.cargo())
    project.run(f"cp -a '{compiled}'/{{Cargo.toml,Cargo.lock,target}} .")


def write_program(project, functions, main):
    use_libraries(project)
    project.write({"src/main.rs": f"""
        #![allow(unused_imports)]
        use sqlx::PgPool;
        use sqlx::types::chrono::{{DateTime, Utc}};
        {functions}
        #[tokio::main]
        async fn main() {{
            env_logger::init();
            let pool = PgPool::connect(&std::env::var("DATABASE_URL").unwrap()).await.unwrap();
            {main}
        }}
    """})


def build(project, recipe):
    failing = edited(recipe, "tx.commit()", "if total == 40 { return Err(sqlx::Error::RowNotFound); } tx.commit()")
    write_program(project, failing, """
        for total in [10, 20, 30, 40] {
            if let Err(error) = place(&pool, total, "2040-01-15T12:00:00Z".parse().unwrap()).await {
                println!("failed {total} {error}");
            }
        }""")
    return RUN


def set_up(project):
    write_program(project, code_block(PAGE, "rust", containing="fn migrate"), "migrate(&pool).await.unwrap();")
    definitions = edited(project.read("db/acemq_definitions.sql"), "PERFORM acemq.deploy_begin('shop');",
                         code_block(PAGE, "plpgsql"))
    project.write({**printed_files(PAGE, "build.rs"), "db/acemq_definitions.sql": definitions})
    project.run(code_block(PAGE, "sh", "Install"))


def migration(project, number, sql):
    return {f"migrations/{number:04}_step.sql": sql}


ORMS = [Orm("sqlx", PLACE, lambda recipe: edited(recipe, "execute(&mut *tx)", "execute(pool)"), build)]

TOOLS = [Tool("sqlx", set_up, migration, RUN + code_block(PAGE, "sh", "Deploy and roll back"), RESET, at_start=True,
              prints=("changes", "warnings"))]

# ---- a row's changes ----

BUILD = "cargo build -q --frozen && mv target/debug/shop . && rm -r target"


def build_writer(project, recipes):
    write_program(project, recipes, """
        for line in std::io::stdin().lines().map(Result::unwrap) {
            let (id, amount) = line.split_once(' ').unwrap();
            let result = match (id.parse().unwrap(), amount.parse().unwrap()) {
                (0, total) => place(&pool, total, "2040-01-15T12:00:00Z".parse().unwrap()).await,
                (id, amount) => add_to_total(&pool, id, amount).await,
            };
            println!("{}", result.map_or_else(|error| format!("failed {error}"), |()| "done".into()));
        }""")
    project.run(BUILD)
    return "./shop"


def build_route(project):
    use_libraries(project)
    project.run(f"mkdir src && mv *.rs src && {BUILD}")
    return "./shop"


def lint(project):
    """`cargo clippy` would compile the libraries again."""
    use_libraries(project)
    project.run("mkdir src && mv *.rs src && cargo fmt --check")
    project.run("RUSTC_WORKSPACE_WRAPPER=clippy-driver cargo rustc -q --frozen -- -D warnings")


SWALLOW = ('sqlx::query(\n        "SELECT acemq.outbox_add',
           'if sale.total == Some(-1) { let _ = sqlx::query("SELECT 1 / 0").execute(tx).await; return Ok(()); }')
THROWS = """
    use endpoint::{Postponed, Unavailable};
    use std::time::Duration;
    match message.correlation_id.as_deref().unwrap() {
        kind @ ("login" | "row" | "invalid") => bail!("cause: {kind}"),
        "crash" => panic!("cause: crash"),
        "amounts" => {
            #[derive(Deserialize)]
            struct Payload { amounts: Vec<Box<serde_json::value::RawValue>> }
            let payload: Payload = serde_json::from_str(&message.payload.to_string())?;
            bail!(Rejected(serde_json::to_string(&payload.amounts)?))
        }
        kind @ "envelope" => bail!(Rejected(
            format!("{} {} {} {kind}", message.id.as_deref().unwrap(), message.version, message.r#type))),
        "rejected" => bail!(Rejected("no such customer".into())),
        "unavailable" => Err(Unavailable("the provider is down".into(), Duration::from_millis(29_500)))?,
        "postponed" => bail!(Postponed("not yet".into(), Duration::from_hours(24))),
        "overdue" => bail!(Postponed("not yet".into(), Duration::ZERO)),
        _ => {}
    }
"""
ROUTES = [Route("Rust", PAGE, "rust", build_route, SWALLOW, THROWS, lint)]
SENDERS = [Sender(ROUTES[0], PLACE + code_block(PAGE, "rust", "Change a row"), build_writer,
                  ("revision + 1", "(SELECT revision + 1 FROM sales WHERE id = $1)"))]
