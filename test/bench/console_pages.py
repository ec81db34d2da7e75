"""The console's pages in Chromium, beside a million dead letters of which 100,000 hold a key.

The rows are copies of real ones.  A page is ready when it shows what only the last of its statements can tell.
"""

import json
import time

from playwright.sync_api import expect

from browser import chromium, opened
from checks import await_until
from console import Console, as_operator
from figures import figure
from managed import relaying_database
from pgbench import cpu_seconds

LETTERS = 1_000_000
HELD_KEYS = 100_000
RETRIED = 20_000
OPEN_SECONDS = 120

# Each consumer has one group of dead letters.
CONSUMERS = {"flood": "none", "keyed": "payload:key", "small": "none"}
# The columns in which the copies differ.  The n-th copies of "keyed" and "behind" get the same lane.
VARIED = {"message_id": "message_id || n", "correlation_id": "correlation_id || n", "key": "key || n",
          "ordering_key": "ordering_key || n", "lane": "lane # n"}


def copy_rows(database, counts):
    """So many copies of the row of each message id.  Building the indexes anew is quicker than inserting into them."""
    columns = [name for name in database.value("SELECT to_jsonb(d) FROM acemq.dead_letter d LIMIT 1") if name != "id"]
    indexes = database.sql("SELECT indexrelid::regclass, pg_get_indexdef(indexrelid) FROM pg_index"
                           " WHERE indrelid = 'acemq.dead_letter'::regclass AND NOT indisprimary")
    copies = [f"""WITH original AS MATERIALIZED (SELECT * FROM acemq.dead_letter WHERE message_id = '{message_id}')
                  INSERT INTO acemq.dead_letter ({", ".join(columns)})
                  SELECT {", ".join(VARIED.get(name, name) for name in columns)}
                  FROM original, generate_series(1, {count}) n""" for message_id, count in counts.items()]
    drops, creations = [f"DROP INDEX {name}" for name, _ in indexes], [definition for _, definition in indexes]
    database.sql(";".join([*drops, *copies, *creations]))


def fill(stage, database):
    database.sql("CREATE FUNCTION fail(m jsonb) RETURNS void LANGUAGE plpgsql AS $$ BEGIN RAISE 'no rate'; END $$")
    for name, ordered_by in CONSUMERS.items():
        options = json.dumps({"ordered_by": ordered_by, "max_attempts": 1, "dead_letters": "table"})
        database.sql("SELECT acemq.declare_queue(%s), acemq.consumer_define(%s, %s, 'fail', %s)",
                     (name, name, name, options))
    database.sql("SELECT acemq.topology_wait('60 s')")
    payload = json.dumps({"key": "k", "note": "x" * 250})
    for queue, message_id in [*zip(CONSUMERS, CONSUMERS), ("keyed", "behind")]:
        database.sql("SELECT acemq.outbox_add('', %s, %s, message_id => %s)", (queue, payload, message_id))
    await_until(lambda: database.value("SELECT count(*) FROM acemq.dead_letter") == 4)
    database.sql("SELECT acemq.consumer_pause(name) FROM acemq.consumers")
    counts = {"flood": LETTERS - HELD_KEYS - RETRIED, "keyed": HELD_KEYS, "behind": HELD_KEYS, "small": RETRIED}
    copy_rows(database, {message_id: stage.size(count) - 1 for message_id, count in counts.items()})
    database.sql("VACUUM ANALYZE acemq.dead_letter")


def places(database):
    """For each page its address, and a text that shows it to be ready."""
    flood = database.value("SELECT error_group FROM acemq.dead_letters WHERE message_id = 'flood'")
    holder, last = database.sql("SELECT min(id), max(id) FROM acemq.dead_letters WHERE consumer = 'keyed'")[0]
    return {"Now": ("now", "over 1,000"),
            "Dead letters by error": ("letters", "holds "),
            "A group": (f"group?db=0&group={flood}", "of this kind"),
            "A late page of all dead letters": (f"all?db=0&after={last - 100}", "Next page"),
            "Waiting": ("retries", "held in the database"),
            "One message": (f"message?db=0&id={holder}", "Waiting behind it: 1"),
            "Find": ("find?id=k777", "keyed777"),
            "Flow": ("flow", "over 1,000")}


def backend_seconds(database):
    return cpu_seconds(database.value("SELECT pid FROM pg_stat_activity WHERE application_name = 'acemq-console'"))


def leave(page, console):
    """The call waits until the database has done what the last page has asked."""
    page.goto(f"http://127.0.0.1:{console.port}/#none")
    expect(page.get_by_text("There is no such page.")).to_be_visible()
    console.rows("identity")


def open_page(page, console, database, place, text):
    """The milliseconds until it is ready, and those of the backend on a CPU."""
    leave(page, console)
    began, used = time.monotonic(), backend_seconds(database)
    page.goto(f"http://127.0.0.1:{console.port}/#{place}")
    page.wait_for_selector(f"main :text('{text}')")
    return 1000 * (time.monotonic() - began), 1000 * (backend_seconds(database) - used)


def measure_install(stage, name, database, browser):
    fill(stage, database)
    with Console(as_operator(database)) as console, opened(browser, console.link) as page:
        pages, costs = places(database), {}
        for title, place in pages.items():
            waits, costs[title] = zip(*(open_page(page, console, database, *place) for _ in range(stage.rounds)))
            cost = figure("  the server's CPU", "ms", costs[title])
            yield figure(f"{name}: {title}", "ms", waits) | {"beside": [cost]}

        dearest = max(costs, key=lambda title: min(costs[title]))
        open_page(page, console, database, *pages[dearest])
        seconds, used = stage.size(OPEN_SECONDS), backend_seconds(database)
        page.wait_for_timeout(1000 * seconds)
        share = (backend_seconds(database) - used) / seconds
        yield figure(f"{name}: {dearest}, left open", "% of a core", [100 * share])

        open_page(page, console, database, *pages["Dead letters by error"])
        page.get_by_role("button", name="Retry").and_(page.get_by_label("(small)")).click()
        page.get_by_role("dialog").get_by_role("button", name="Retry").click()
        began, count = time.monotonic(), stage.size(RETRIED)
        expect(page.get_by_role("status")).to_contain_text(f"Retried {count:,} of {count:,}.", timeout=600_000)
        yield figure(f"{name}: Retry a group", "messages/s", [count / (time.monotonic() - began)])


def measure(stage):
    with chromium() as browser:
        for name, install in ("Extension", "extension"), ("Plain install", "plain"):
            with relaying_database(stage.cluster, "console", stage.broker.vhost(), on=install) as database:
                yield from measure_install(stage, name, database, browser)
