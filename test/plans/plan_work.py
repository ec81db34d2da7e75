"""What test_plans.py runs: the calls of plan_calls.sql, and traffic for the relays and consumers."""

import pathlib
import re

from checks import await_until
from cluster import fetch
from consuming import WAIT, call, publish

HERE = pathlib.Path(__file__).parent


def sections(file):
    """The name, the tag and the text of each section."""
    return re.findall(r"^-- == (\S+) ?(\w*)\n(.*?)(?=^-- == |\Z)", (HERE / file).read_text(), re.M | re.S)


SETUP = {name: text for name, _, text in sections("plan_setup.sql")}


def run_calls(session, *tags):
    """The calls without a tag, and those with one of these.  Each shows in the log under its name."""
    macros = {}
    for name, tag, text in sections("plan_calls.sql"):
        if tag and tag not in tags:
            continue
        text = re.sub(r"(?<!:):\w+", lambda found: macros[found[0]], text).strip()
        if name.startswith(":"):
            macros[name] = text
        else:
            fetch(session, f"SET application_name = '{name}'; {text}")
            session.rollback()


def await_true(db, query):
    await_until(lambda: db.value(query), WAIT, query, 0.05)


def run_traffic(db, name, backlog):
    """Messages that take each way through a relay and a consumer.  Their ids begin with `name`."""
    db.sql(SETUP["backlog"] + SETUP["messages"], {"rows": backlog, "name": name})
    for queue in "rows", "rows", "echo", "batch", "batch":
        publish(db, 1, queue, message_id=name, reply_to="sink")
    await_true(db, f"SELECT count(*) = 1 FROM acemq.dead_letter WHERE message_id = '{name}-dead'")
    publish(db, 1, "rows", message_id=f"{name}-dead")
    await_true(db, f"SELECT count(*) = 0 FROM acemq.dead_letter WHERE message_id = '{name}-dead'")
    await_true(db, f"SELECT acemq.outbox_discard('{name}-lost', 'it holds its key')")
    waiting = "SELECT * FROM acemq.outbox_pending WHERE coalesce(not_before, now()) < now() + '1 min' LIMIT 5"
    await_until(lambda: not db.sql(waiting), WAIT, lambda: [db.sql(waiting), db.status()], 0.05)
    db.sql("SET application_name = outbox_sweep; SELECT acemq.outbox_sweep('60 s'), acemq.topology_wait('60 s')")
    db.sql("RESET application_name")
    if not db.is_plain:
        run_sagas(db, name)


def run_sagas(db, name):
    db.sql(SETUP["runs"], {"name": name})
    await_true(db, f"SELECT step = 'approval' FROM acemq.sagas WHERE key = '{name}'")
    await_true(db, f"SELECT problem IS NOT NULL FROM acemq.sagas WHERE key = '{name}-stalled'")
    db.sql("SET application_name = sagas")
    waiting, failing, stalled = [call(db, "saga_id", "trip", name + end) for end in ("", "-failing", "-stalled")]
    db.sql("SELECT acemq.saga_signal(%s, 'go'), acemq.saga_cancel(%s)", (waiting, stalled))
    for run in waiting, failing, stalled:
        db.sql("SELECT acemq.saga_wait(%s, '60 s')", (run,))
    db.sql("RESET application_name")
