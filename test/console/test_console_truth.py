"""The console shows nothing that is not so."""

import json
import re
import time

import pytest
from playwright.sync_api import Page, expect

from checks import await_until
from clicking import FAILS, await_dead, button, card, dead_letter, failing_consumer, find, go, refresh_until, row
from cluster import Database
from consuming import call, consume, handler, publish, publish_all

PHONE = {"width": 360, "height": 740}
DESKTOP = {"width": 1200, "height": 800}
# A card that took a stall for work would rest for over a minute.
SOON_MS = 30_000

TOPOLOGY = """
    SELECT acemq.declare_exchange('events', arguments => '{"alternate-exchange": "rest"}'),
           acemq.declare_exchange('rest', 'fanout'), acemq.declare_exchange('orders', 'direct'),
           acemq.declare_exchange('regions', 'headers'), acemq.declare_exchange('lonely');
    SELECT acemq.declare_queue(name, 'classic') FROM unnest('{unread, europe, unbound}'::text[]) name;
    SELECT acemq.bind('q', 'events', 'order.*'), acemq.bind_exchange('regions', 'events', '#.paid'),
           acemq.bind('unread', 'rest'), acemq.bind('q', 'orders'),
           acemq.bind('europe', 'regions', 'unused', '{"x-match": "any", "region": "eu", "tier": 1}')"""

# A body, and texts by which somebody looks for it.
BODIES = {
    "quotes": (r'{"shop": "Bar \"Zur Post\""}', ['Bar "Zur Post"', r'Bar \"Zur Post\"']),
    "path": (r'{"path": "C:\\temp"}', [r"C:\temp"]),
    "log": ('{"order_id": 4711,\r\n "b": [1, 2]}', ['"order_id":4711', '"order_id":4711,"b":[1,2]']),
    "invisible": ('{"name": "Ada\u200bL"}', [r"Ada\u200bL"]),
    "broken": (b'{"town": "K\\u00f6ln", "note": "cut\0off \xff', ["Köln", r"cut\u0000off"]),
}


def the_flow_says_who_gets_an_event(db: Database, page: Page) -> None:
    go(page, "flow")

    def tree(name: str):
        return page.locator(".flow > .tree").filter(has=page.locator(":scope > .node strong").get_by_text(name))

    for name, texts in {
        "events": ["topic exchange", "order.*", "#.paid", "regions", "if no binding matches", "rest"],
        "rest": ["fanout exchange", "every message", "unread", "2 waiting"],
        "orders": ["direct exchange", "an empty routing key", f"consumer in {db.name}"],
        "regions": ["headers exchange", 'region = "eu" or tier = 1', "europe"],
        "lonely": ["no binding"],
        "Other queues": ["unbound"],
    }.items():
        for text in texts:
            expect(tree(name)).to_contain_text(text)
    expect(tree("regions")).not_to_contain_text("unused")
    assert page.evaluate("""[...document.querySelectorAll(".edge")].every((edge) => {
        const [line, node] = [edge, edge.nextElementSibling].map((box) => box.getBoundingClientRect());
        return line.height > 0 && line.right >= node.left;
    })""")


def the_search_finds_text_in_any_spelling(db: Database, page: Page) -> None:
    for name, (_, texts) in BODIES.items():
        for text in texts:
            find(page, text)
            expect(page.get_by_role("heading", level=1)).to_have_text(text)
            button(page, "Search the payloads").click()
            expect(page.get_by_text("That is all.")).to_be_visible()
            assert page.locator("tbody a").all_inner_texts() == [name], text


def a_card_that_is_not_current_says_so_and_recovers(db: Database, page: Page) -> None:
    db.sql("""CREATE TABLE stall (); GRANT SELECT ON stall TO PUBLIC;
              CREATE OR REPLACE FUNCTION acemq.outbox_retention() RETURNS interval
              LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN
                  WHILE EXISTS (SELECT FROM public.stall) LOOP PERFORM pg_sleep(0.1); END LOOP;
                  RETURN '0';
              END $$""")
    page.set_viewport_size(PHONE)
    go(page, "now")
    pause, trouble = page.get_by_label("Pause: q"), page.locator("#trouble")
    expect(pause).to_be_visible()
    expect(trouble).to_contain_text(re.compile(rf"{db.name}: \d+ .*problem"))

    db.sql("INSERT INTO stall DEFAULT VALUES")
    expect(trouble).to_contain_text(f"{db.name}: slow to answer")
    expect(page.locator(".outdated")).to_have_css("filter", "grayscale(1)")
    db.sql("DELETE FROM stall")
    expect(page.locator(".outdated")).to_have_count(0)

    locker = db.connect()
    locker.cursor().execute("LOCK stall")
    expect(page.locator(".failure")).to_contain_text("lock timeout", timeout=SOON_MS)
    expect(trouble).to_be_in_viewport()
    locker.rollback()
    expect(pause).to_be_visible(timeout=SOON_MS)

    card(page, db.name).get_by_role("heading").select_text()
    call(db, "consumer_pause", "q")
    expect(page.get_by_text("Not current, because text is selected")).to_be_visible(timeout=SOON_MS)
    button(page, "Refresh").click()
    assert page.evaluate("getSelection().isCollapsed")
    expect(pause).to_have_count(0, timeout=SOON_MS)
    page.set_viewport_size(DESKTOP)


def an_old_count_has_its_time(db: Database, page: Page) -> None:
    go(page, "now")
    expect(page.locator('[data-label="In the queue"]')).to_have_text(re.compile(r"unknown\s*0 at .*\d\d:\d\d:\d\d"))
    go(page, "flow")
    expect(page.locator(".node").filter(has_text="unread")).to_contain_text(re.compile(r"2 waiting at .*\d\d:\d\d"))


def a_reader_shows_its_lag(db: Database, page: Page) -> None:
    """It stops at a message of two hours ago, and then catches up."""
    db.vhost.declare("log", x_queue_type="stream")
    consume(db, "RAISE 'no';", queue="log", declare=False, stream_offset="first")
    publish(db, {}, "log", timestamp=int(time.time()) - 7200)
    go(page, "now")
    lag = page.locator('[data-label="In the queue"]')
    refresh_until(page, lag.filter(has_text=re.compile(r"^02:0\d:\d\d behind$")))
    handler(db, name="handle_log")
    call(db, "consumer_resume", "log")
    refresh_until(page, lag.filter(has_text="caught up"))


@pytest.mark.both_installs
def test_the_pages_show_what_is_so(db, visit):
    """The checks share a database and a page.  The counts grow old while the others run."""
    failing_consumer(db)
    db.sql(TOPOLOGY)
    call(db, "topology_wait", "60 s")
    publish_all(db, [({}, {})] * 2, "unread")
    for name, (body, _) in BODIES.items():
        dead_letter(db, body, name)
    page = visit(db)
    the_flow_says_who_gets_an_event(db, page)
    call(db, "relay_pause")
    the_search_finds_text_in_any_spelling(db, page)
    a_card_that_is_not_current_says_so_and_recovers(db, page)
    an_old_count_has_its_time(db, page)
    call(db, "relay_resume")
    a_reader_shows_its_lag(db, page)


@pytest.mark.long_only
def test_a_selection_that_is_forgotten_freezes_no_card(db, visit):
    failing_consumer(db)
    page = visit(db)
    card(page, db.name).get_by_role("heading").select_text()
    call(db, "consumer_pause", "q")
    expect(row(page, "paused")).to_be_visible()


@pytest.mark.long_only
def test_a_message_that_waits_for_a_retry_is_described(db, visit):
    failing_consumer(db, ordered_by="payload:key", max_attempts=2, retry_delay="1 h")
    consume(db, FAILS, "unordered", ordered_by="none", max_attempts=2, retry_delay="1 h")
    publish(db, {"key": 1}, message_id="two  spaces")
    publish(db, {"why": "größe"}, "unordered", message_id="keyless", type="order.placed")
    await_until(lambda: db.sql("SELECT FROM acemq.held_messages, acemq.outbox_pending"))
    call(db, "consumer_pause", "q")
    page = visit(db, timezone_id="Asia/Kathmandu")
    go(page, "retries")
    expect(row(page, "keyless")).to_contain_text("order.placed")
    expect(row(page, "keyless")).to_contain_text("bad größe")
    due = row(page, "keyless").locator("time").inner_text()
    button(page, "keyless").click()
    expect(card(page, "Message")).to_contain_text("order.placed")
    expect(page.locator(".failure")).to_contain_text("bad größe")
    expect(page.locator(".note")).to_contain_text(due)

    page.go_back()
    button(page, "two\\u0020 spaces").click()
    expect(page.locator(".note")).to_contain_text("consumer is paused")
    due = page.locator(".note time").inner_text()
    find(page, "two\\u0020 spaces")
    expect(row(page, "held message")).to_contain_text(f"due at {due}")


@pytest.mark.long_only
def test_the_page_of_a_message_that_has_gone_leads_to_its_fate(db, visit):
    failing_consumer(db)
    first, second = (dead_letter(db, "{}", name) for name in ("first", "second"))
    page = visit(db)
    go(page, f"message?db=0&id={first}")
    expect(card(page, "Payload")).to_be_visible()
    call(db, "dead_letter_discard", first)
    page.reload()
    button(page, "See what became of first").click()
    expect(row(page, "discarded")).to_be_visible()

    go(page, "all")
    link = button(page, "second").get_attribute("href")
    call(db, "dead_letter_discard", second)
    go(page, link.removeprefix("#"))
    expect(button(page, "See what became of second")).to_be_visible()


@pytest.mark.long_only
@pytest.mark.extension_only("the plain install needs a database in UTF-8")
@pytest.mark.parametrize("encoded_db", ["SQL_ASCII"], indirect=True)
def test_a_database_that_counts_bytes(encoded_db, visit):
    """Each text is long, and its characters begin at odd places in one message and at even ones in the other."""
    failing_consumer(encoded_db, ordered_by="payload:why")
    for start in ("", "x"):
        publish(encoded_db, json.dumps({"why": start + "é" * 3000}, ensure_ascii=False).encode(),
                content_type="application/json", message_id=f"m{start}")
    await_dead(encoded_db, 2)
    page = visit(encoded_db)
    for place in ("all", "now", "letters", "find?id=m", "find?id=mx", "find?id=é&payloads=1"):
        go(page, place)
        expect(page.locator("tbody").get_by_text("éééé").first).to_be_visible()
    button(page, "mx").click()
    page.get_by_role("textbox", name="Payload").fill('{"why": "\\u00e9", "ok": "é"}')
    expect(page.locator(".verdict")).not_to_contain_text("not checked")
