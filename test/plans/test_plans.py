"""The work of a call does not grow with a table that it need not read, whatever the statistics say and however old
the session's plan is.

The tables are analysed while they are empty or tiny, and everything in plan_work.py runs once, so that all sessions
have their plans.  Then the tables are filled, and everything runs again, in those sessions and in new ones.
auto_explain reports the rows that each statement has read, in every process.

The test also fails if a public function is never called, or a statement on one of the tables never runs.  Add a call
for it to plan_calls.sql.  CONTRIBUTING.md says how to write a statement that passes.
"""

import contextlib
import re

import pytest

import managed
from checks import await_until
from cluster import Cluster
from consuming import WAIT
from plan_log import SETTINGS, PlanLog, squeeze
from plan_work import HERE, SETUP, await_true, run_calls, run_traffic

# The tables that grow with traffic.  The others hold definitions, or a row for each process.
TABLES = ["outbox", "idempotency", "idempotency_result", "claim_check", "dead_letter", "saga_run", "schema_registry",
          "state", "repair"]

MAX_ROWS = 1000  # that a statement may read from one of them: the largest batch
FILL_ROWS = 1300

# What may read more: a pattern for Scan.origin, and one for the table or index.  The manual names the common ones.
MAY_SCAN = [
    # An index for these would slow down adding, consuming, or every saga run.
    ("^find_.*_find_in_outbox ", "outbox.*"),
    ("^find_without_scopes .*_find_application_keys ", "idempotency.*"),
    ("^(cancel|release)_generated_id .*not_before IS NULL", "outbox.*"),
    ("^discard_generated_id .*WITH indexed", "outbox.*"),
    ("^(claim_check_purge|consumer_move|outbox_release_all) ", "outbox.*"),
    (" _(resume|delayed)_copies ", "outbox_due"),
    ("^abandoned_queue .*_warn_of_abandoned_messages ", "outbox.*"),
    ("^state_drop .*_state_(remove|adopt) ", "outbox.*"),
    ("^outbox_sweep .*array_agg.id., count", "outbox.*"),
    ("^(saga_drop|removed_saga) | _former_consumer_drop ", "saga_run.*"),
    # These count, change or return the rows that they read.
    ("^claim_check_purge ", "dead_letter_claim"),
    ("^claim_check_purge .*UPDATE acemq.claim_check", "claim_check_pkey"),
    ("^state_(purge|send_all|diff) | _state_was_sent ", "state_pkey"),
    ("^outbox_resend ", "outbox_(published_idx|pkey)"),
    (" _backlog ", "outbox_(unscheduled|due|retired_idx)"),
    (" _outdated_runs ", "saga_run_open"),
    (" _dead_letter_metrics ", "dead_letter.*"),
    (" _held_metrics ", "dead_letter_lane.*"),
    (" _schema_(definitions|imports) ", "schema_registry.*"),
    ("^deploy.* UPDATE acemq.dead_letter ", "dead_letter_consumer"),
    # A change of scope compares the first 10,000 keys of each of two indexes.
    ("^consumer_scope .*_lacks_keys ", "idempotency_(pkey|expiry)"),
    # The sweep of acemq-relay reads up to 10,000 messages, and its heartbeat the due times of retired ones.
    ("_(free_lanes|just_added) ", "outbox_(unscheduled|due|pkey)"),
    ("_advance_bookmark .*retired_at IS NOT NULL AND not_before", "outbox_retired_idx"),
    # Only a new declaration for an exchange whose messages have failed looks for leases.
    ("_declarations_that_wait ", "outbox.*"),
    # The worker passes over the outbox in ranges of ids, which are limited but larger than MAX_ROWS.
    (r"id OPERATOR\(pg_catalog.>=\) \$. AND id OPERATOR\(pg_catalog.<=\) \$", "outbox_pkey"),
]
# The extension lacks two indexes that only a relay outside the server needs: see docs/outbox/own-relay.md.
MAY_SCAN_IN_EXTENSION = [
    ("^locked_message ", "outbox_pkey"),  # the doctor, only during a stall
    ("^outbox_claim .*WITH waiting", "outbox_pkey"),
    ("^relay_claim .*(_due_rows|next_attempt_at > at)", "outbox(_pkey)?"),
    (" _retry_early .*next_attempt_at > ", "outbox(_pkey)?"),
    ("^relay_(heartbeat _advance_bookmark|has_work) ", "outbox_pkey"),
]
# If the statistics say that a good part of the outbox is retired, the primary key seems as good for
# finding those messages as their own index.  The manual states this.
MAY_SCAN_WITH_TINY_STATISTICS = [("_advance_bookmark .*_occupied_ids", "outbox_pkey")]

# The heartbeat first runs this statement after three seconds, and the tables must not be filled before that.  A session
# caches the height of each index until it next reads that index.  Right after the fill, the primary key would therefore
# seem lower than the index of retired messages, and be chosen.  The manual states this too.
LOOK_BETWEEN_RANGES = "unnest(acemq._bookmarked_ids(NULL) - ids)"

# Public functions and views that are left out.
NOT_CALLED = [
    # These are plain views, so the user's query decides.
    "outbox_retired|outbox_sent|dead_letters|dead_letter_groups|held_messages|repairs|checks|installation",
    "request|request_bytes|queue_info|peek|replay|resend|discard",  # they read the broker's queues
    "encrypt|decrypt|worker_restart|consumer_seek",  # they use none of the tables
    "test_.*",  # they work on the whole outbox of a test database
]

# Statements that never run: a pattern for the name of the function or C file, followed by the statement.
NOT_REACHED = [
    "_?test_|testing.c",
    # They run once, when a restored database is resumed, and are about all its runs and messages.
    "_saga_adopt|saga.c UPDATE|_convert_(dead_letters|saga_runs)",
    # The others go by the primary key, with sequential scans turned off.  They follow logical replication, a table
    # that its owner has altered, an old snapshot, a row lock, a refused reply, or a message that falls due in a
    # busy lane.
    "_dead_letter_add .*(currval|dead_letter d$)",
    "_require_current_key|idempotency_write.c UPDATE|_saga_advance",
    "outbox_(look|settle).c .*(id OPERATOR.pg_catalog.=. ANY|SET exchange|SET id)",
]


@pytest.fixture(scope="module")
def server():
    with Cluster({**SETTINGS, "statement_timeout": "60s"}, preload="acemq, auto_explain") as server:
        managed.create_roles(server)
        yield server


@contextlib.contextmanager
def analysed(server, install, statistics, name, settings):
    """A database with those statistics, whose new sessions log their plans."""
    with (managed.plain_database(server, name, kind=managed.ServedDatabase) if install == "plain"
          else server.database(name, settings)) as db:
        db.sql(SETUP["schema"] + SETUP[install])
        db.sql(SETUP["fill"], {"first": 1, "last": {"empty": 0, "tiny": 1, "emptied": 50}[statistics]})
        if statistics == "emptied":
            # With pages but no rows in its statistics, the planner takes a table of any size for empty.
            db.sql(";".join(f"DELETE FROM acemq.{table}" for table in TABLES))
        db.sql("VACUUM (ANALYZE, TRUNCATE false, INDEX_CLEANUP on) " + ", ".join(f"acemq.{table}" for table in TABLES))
        db.sql(f"ALTER DATABASE {name} SET auto_explain.log_min_duration = 0")
        db.close()
        yield db


def fill(db):
    db.sql(SETUP["fill"], {"first": 2, "last": FILL_ROWS})


def log_calls(server, install, statistics):
    """The log, and the database's functions and views as (name, source, language)."""
    with analysed(server, install, statistics, "calls", {"acemq.relay": "off", "acemq.scheduler": "off"}) as db:
        db.sql("INSERT INTO acemq.declaration_result SELECT revision FROM acemq.declaration")
        # A session turns to generic plans after five calls.  This saves the five.
        old = db.connect(options="-c plan_cache_mode=force_generic_plan")
        run_calls(old, install)
        fill(db)
        db.sql(SETUP["backlog"], {"rows": FILL_ROWS})
        mark = server.log_mark()
        run_calls(old, install)
        run_calls(db.connect(), install, "last")
        log = PlanLog(TABLES, dict(db.sql("""
            SELECT relname, attname FROM pg_index JOIN pg_class c ON c.oid = indexrelid
            JOIN pg_attribute ON (attrelid, attnum) = (indrelid, indkey[0])
            WHERE relnamespace = 'acemq'::regnamespace""")))
        log.read(server.log_since(mark))
        return log, db.sql("""SELECT proname, prosrc, lanname FROM pg_proc JOIN pg_language l ON l.oid = prolang
                              WHERE pronamespace = 'acemq'::regnamespace
                              UNION ALL SELECT viewname, '', '' FROM pg_views WHERE schemaname = 'acemq'""")


def log_traffic(server, install, statistics, vhost, log, objects):
    settings = {"acemq.url": vhost.url(), "acemq.password_file": server.secret_file("password", vhost.broker.password),
                "acemq.max_attempts": 2, "acemq.retry_delay": 1, "acemq.max_in_flight": 200}
    with analysed(server, install, statistics, "traffic", settings) as db:
        db.sql("ALTER DATABASE traffic SET plan_cache_mode = force_generic_plan")
        db.vhost = vhost
        start = server.log_mark()
        if db.is_plain:
            db.environment["ACEMQ_MAX_IN_FLIGHT"] = "200"
            db.serve("postgres")
        else:
            db.restart_worker(60)
        db.sql("SELECT acemq.topology_wait('60 s')")
        run_traffic(db, "first", 4)
        if db.is_plain:
            await_until(lambda: LOOK_BETWEEN_RANGES in server.log_since(start), WAIT, "the bookmark's first look", 0.5)
        fill(db)
        mark = server.log_mark()
        run_traffic(db, "old", FILL_ROWS)

        db.sql("ALTER DATABASE traffic RESET plan_cache_mode; ALTER DATABASE traffic SET acemq.outbox_retention = '1d'")
        db.sql(SETUP["housekeeping"])
        db.restart_worker(60)
        run_traffic(db, "new", FILL_ROWS)
        await_true(db, "SELECT count(*) = 0 FROM acemq.saga_run WHERE key = 'lost' AND step_index = 0")

        # Which statements the worker needs depends on its timing.
        for number in range(10):
            log.read(server.log_since(mark))
            if not unreached(install, objects, log):
                break
            run_traffic(db, f"more{number}", 20)


def table_reads(source):
    """Each place where the source reads one of the tables, as far as the text is logged verbatim."""
    start = rf"(?:FROM|JOIN|UPDATE) (?:ONLY )?acemq\.(?:{'|'.join(TABLES)})\b"
    end = r""";|%|"|\$q\$|''|' '|'[,)]|[.]'| INTO | THEN | LOOP |--|/\*"""
    return {re.split(end, found)[0].rstrip(" ')") for found in re.findall(f"(?=({start}.{{0,90}}))", squeeze(source))}


def unreached(install, objects, log):
    """The statements in functions and C files that have not run."""
    ran = "\n".join(log.statements)
    # A function in SQL may be inlined, and then only its caller is logged.
    for _ in range(2):
        ran += "".join(squeeze(text) for name, text, language in objects
                       if language == "sql" and f"acemq.{name}(" in ran)
    sources = [(name, text) for name, text, language in objects if language != "sql" or f"acemq.{name}(" not in ran]
    if install == "plain":
        sources = [(name, text) for name, text in sources if not re.search("saga|_runs", name)]  # it has none
    for folder in ["src", "bgworker"] if install == "extension" else ["managed"]:
        for path in (HERE.parents[1] / folder).rglob("*.c"):
            sources.append((path.name, re.sub(r'"[\s\\]*"', "", path.read_text())))
    missing = {f"{name} {read}" for name, text in sources for read in table_reads(text) if read not in ran}
    return [statement for statement in missing if not re.match("|".join(NOT_REACHED), statement)]


def uncalled(objects):
    work = "".join(path.read_text() for path in HERE.glob("plan_*.*"))
    return {name for name, _, _ in objects
            if not re.search(rf"acemq\.{name}\b", work) and not re.fullmatch("|".join(["_.*", *NOT_CALLED]), name)}


def may_scan(install, statistics, scan):
    allowed = (MAY_SCAN + (MAY_SCAN_IN_EXTENSION if install == "extension" else [])
               + (MAY_SCAN_WITH_TINY_STATISTICS if statistics == "tiny" else []))
    # The session without a name only sets up and watches.
    return scan.origin.startswith("[unknown]") or any(
        re.search(origin, scan.origin) and re.fullmatch(where, scan.index or scan.table) for origin, where in allowed)


@pytest.mark.parametrize("statistics", ["emptied", pytest.param("empty", marks=pytest.mark.long_only),
                                        pytest.param("tiny", marks=pytest.mark.long_only)])
@pytest.mark.both_installs
def test_no_call_reads_a_table_that_it_need_not(server, broker, install, statistics):
    broker.ensure_running()
    vhost = broker.vhost()
    log, objects = log_calls(server, install, statistics)
    log_traffic(server, install, statistics, vhost, log, objects)
    broker.delete_vhost(vhost)

    scans = {f"reads all of {scan.index or scan.table}: {scan.origin[:250]}": plan
             for scan, plan in log.scans.items() if scan.rows > MAX_ROWS and not may_scan(install, statistics, scan)}
    print(*scans.values(), sep="\n")
    problems = [*scans, *(f"never called: acemq.{name}" for name in uncalled(objects)),
                *(f"never run: {statement}" for statement in unreached(install, objects, log))]
    assert not problems, "\n".join(sorted(problems))


@pytest.mark.both_installs
def test_a_function_that_turns_off_a_kind_of_plan_turns_off_jit(server, install):
    """A plan that needs the disabled node costs so much that it is compiled, also in a user's trigger."""
    with managed.installed_database(server, "jit", install) as db:
        functions = db.sql(r"""
            SELECT proname, 'jit=off' = ANY (proconfig) FROM pg_proc
            WHERE pronamespace = 'acemq'::regnamespace
              AND (proconfig::text ~ '\menable_\w+=off' OR prosrc ~* '(set_config\(''|\mSET (LOCAL )?)enable_')""")
    assert len(functions) > 20
    assert [name for name, without_jit in functions if not without_jit] == []


def test_c_code_that_turns_off_a_kind_of_plan_turns_off_jit():
    """Each top-level definition that names such a setting in a string must also name jit."""
    found = [(path.name, bool(re.search(r'"jit"|\bjit = off', definition)))
             for folder in ["core", "src", "bgworker", "managed"] for path in (HERE.parents[1] / folder).rglob("*.c")
             for definition in path.read_text().split("\n}")
             if re.search(r'"enable_\w+"|\benable_\w+ ?= ?off', definition)]
    assert len(found) >= 2
    assert [name for name, without_jit in found if not without_jit] == []
