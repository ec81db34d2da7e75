"""The pages Now, Dead letters, Find and Flow."""

import json
import os
import re
import signal

import pytest
from playwright.sync_api import expect

import endpoint_app
import saga_steps
from checks import await_until
from clicking import await_dead, button, card, confirm, dead_letter, expect_toast, failing_consumer, find, go
from clicking import refresh_until, row
from console import as_operator
from consuming import await_consumer, await_effects, call, consume, publish, publish_numbers
from manual import code_block

pytestmark = pytest.mark.long_only


def test_every_dead_letter_can_be_reached_and_a_large_group_is_retried_in_order(db, visit):
    failing_consumer(db, concurrency=1)
    publish_numbers(db, range(120))
    await_dead(db, 120)
    page = visit(db)
    go(page, "all")
    seen = []
    for first in ("m0", "m50", "m100"):
        if seen:
            button(page, "Next page").click()
        expect(button(page, first)).to_be_visible()
        seen += page.locator("tbody a").all_inner_texts()
    assert seen == [f"m{n}" for n in range(120)]
    expect(button(page, "Next page")).to_have_count(0)

    publish_numbers(db, range(120, 2100))
    await_dead(db, 2100)
    db.sql("INSERT INTO fixed DEFAULT VALUES")
    go(page, "letters")
    button(page, "Retry").click()
    confirm(page, "Retry", "2,100 dead letters")
    expect_toast(page, "Retried 2,100 of 2,100.")
    assert [effect["payload"]["n"] for effect in await_effects(db, 2100)] == list(range(2100))


def test_a_group_whose_rows_are_slow_is_taken_in_smaller_steps_and_can_be_stopped(db, visit):
    """All 200 in one statement would take longer than the console allows."""
    failing_consumer(db)
    publish_numbers(db, range(200))
    await_dead(db, 200)
    db.sql("""CREATE FUNCTION be_slow() RETURNS trigger LANGUAGE plpgsql
              AS $$ BEGIN PERFORM pg_sleep(0.1); RETURN NULL; END $$;
              CREATE TRIGGER be_slow AFTER DELETE ON acemq.dead_letter FOR EACH ROW EXECUTE FUNCTION be_slow()""")
    page = visit(db)
    go(page, "letters")
    button(page, "Discard").click()
    confirm(page, "Discard", "200 dead letters")
    expect(page.get_by_role("dialog")).to_contain_text(re.compile(r"Discarded [1-9]\d* of 200"))
    button(page, "Stop").click()
    expect_toast(page, "You have stopped it.")
    left = db.value("SELECT count(*) FROM acemq.dead_letters")
    assert left > 0
    expect_toast(page, f"Discarded {200 - left} of 200.")


def test_a_group_call_leaves_alone_what_has_failed_since_its_question(db, visit):
    failing_consumer(db, ordered_by="payload:n")
    publish_numbers(db, range(3))
    await_dead(db, 3)
    page = visit(db)
    go(page, "letters")
    button(page, "Discard").click()
    expect(page.get_by_role("dialog")).to_contain_text("Discard 3 dead letters")

    publish_numbers(db, [3])
    db.sql("""SELECT acemq.dead_letter_retry(id, payload || '{"why": "again"}') FROM acemq.dead_letters
              WHERE message_id = 'm0'""")
    await_dead(db, 4)
    confirm(page, "Discard")
    expect_toast(page, "Discarded 2 of 3.")
    assert db.sql("SELECT message_id FROM acemq.dead_letters ORDER BY 1") == [("m0",), ("m3",)]


def test_groups_are_paged_and_a_rare_one_is_not_hidden(db, visit):
    failing_consumer(db)
    for number in range(52):
        publish(db, {}, message_id=f"m{number}", type=f"type {number}")
    await_dead(db, 52)
    page = visit(db)
    go(page, "letters")
    expect(page.locator("tbody tr")).to_have_count(50)
    button(page, "Next page").click()
    expect(page.locator("tbody tr")).to_have_count(2)


def test_find_says_what_it_cannot_know_and_shows_a_kept_payload(db, visit):
    failing_consumer(db)
    page = visit(db)
    go(page, "find?id=nothing")
    setting = "outbox_retention in the table acemq.settings" if db.is_plain else "acemq.outbox_retention"
    expect(page.locator(".note").filter(has_text="keeps no sent messages")).to_contain_text(setting)

    db.configure(outbox_retention="1d")
    call(db, "outbox_add", "", "q", '{"ok": 1.10}', message_id="kept", ordering_key="order-1")
    page.reload()
    go(page, "find?id=order-1")
    refresh_until(page, row(page, "handled"))
    expect(page.get_by_text("keeps no sent messages")).to_have_count(0)
    button(row(page, "sent"), "Open").click()
    expect(card(page, "Payload")).to_contain_text('"ok": 1.10')

    dead_letter(db, '{"customer": "ada"}')
    find(page, "ada")
    button(page, "Search the payloads").click()
    expect(row(page, '"customer": "ada"')).to_be_visible()
    expect(page.get_by_text("That is all.")).to_be_visible()


def test_a_database_that_is_frozen_or_missing_is_named_while_the_others_answer(db, offline, visit):
    failing_consumer(db)
    dead_letter(db, "{}")
    page = visit(offline, db, as_operator(db).replace(db.name, "misspelt"))
    expect(card(page, offline.name)).to_be_visible()
    frozen = offline.value("SELECT pid FROM pg_stat_activity WHERE application_name = 'acemq-console' AND datname = %s",
                           (offline.name,))
    os.kill(frozen, signal.SIGSTOP)
    try:
        find(page, "m")
        expect(row(page, "dead lettered")).to_be_visible()
        expect(page.locator(".failure")).to_contain_text('database "misspelt" does not exist')
        expect(page.get_by_text(f"{offline.name}: slow to answer")).to_be_visible()
    finally:
        os.kill(frozen, signal.SIGCONT)


def test_databases_with_equal_names_can_be_told_apart(module_db, visit):
    dbname, cluster = as_operator(module_db), module_db.cluster
    page = visit(dbname, dbname, dbname.replace(cluster.sockets, cluster.sockets + "/."))
    name = f"{module_db.name} on {cluster.sockets}"
    expect(page.get_by_role("heading", level=2)).to_contain_text(
        [f"{name}:{cluster.port} (1)", f"{name}:{cluster.port} (2)", f"{name}/.:{cluster.port}"])


def test_a_wrong_token_or_address_is_explained(module_db, visit):
    page = visit(module_db)
    go(page, "message?db=7&id=1")
    expect(page.get_by_text("There is no such page.")).to_be_visible()
    go(page, "token=0123")
    expect(page.get_by_text("Open the link that acemq-relay console has printed.")).to_be_visible()


def test_a_card_shows_sql_that_gives_its_rows(db, visit):
    failing_consumer(db)
    odd = "it's \\ \u200b $1"
    dead_letter(db, "{}", odd)
    page = visit(db)
    find(page, odd)
    expect(row(page, "dead lettered")).to_be_visible()
    button(page, "SQL").click()
    assert [found[:2] for found in db.sql(page.locator(".sql").first.inner_text())] == [(odd, "dead_lettered")]


def test_pause_resume_and_skip(db, visit):
    failing_consumer(db, on_error="stop")
    page = visit(db)
    button(page, "Pause").click()
    confirm(page, "Pause")
    await_consumer(db, state="paused")
    publish_numbers(db, [1])
    button(page, "Resume").click()
    confirm(page, "Resume", "No dead letter is retried")
    button(page, "Skip").click()
    confirm(page, "Skip")
    await_dead(db, 1)


def test_a_message_that_cannot_be_sent(db, visit):
    db.configure(max_attempts=1)
    for name in ("wanted", "unwanted"):
        call(db, "outbox_add", "", "missing", "{}", message_id=name)
    await_until(lambda: db.value("SELECT count(*) FROM acemq.outbox_retired") == 2)
    db.vhost.declare("missing")
    page = visit(db)
    page.get_by_label("Discard: unwanted").click()
    confirm(page, "Discard")
    expect_toast(page, "unwanted is discarded")
    page.get_by_label("Send now: wanted").click()
    confirm(page, "Send now")
    assert db.vhost.get("missing").properties.message_id == "wanted"
    assert db.sql("TABLE acemq.outbox_retired") == []


def test_retries_in_the_outbox_and_dead_letters_in_the_broker(db, visit):
    consume(db, "RAISE 'no';", dead_letters="queue", ordered_by="none", max_attempts=1)
    consume(db, "RAISE 'no';", queue="later", ordered_by="none", max_attempts=2, retry_delay="1 h")
    publish(db, {}, message_id="dead")
    publish(db, {}, "later", message_id="waits")
    await_until(lambda: db.sql("SELECT FROM acemq.queues, acemq.outbox_pending WHERE name = 'q.dlq' AND messages = 1"))
    page = visit(db)
    go(page, "retries")
    expect(row(page, "waits")).to_contain_text("later")
    go(page, "letters")
    call_to_use = "consumer_define('keep', 'q.dlq'" if db.is_plain else "acemq.peek('q.dlq')"
    note = page.locator(".note").filter(has_text="q.dlq holds 1 message")
    expect(note).to_contain_text(call_to_use)
    if db.is_plain:
        recipe = code_block("reference/dead-letter-queues.md", "sql", containing="CREATE FUNCTION keep")
        expect(note).to_contain_text(re.search(r"'\{.*\}'", recipe).group())


def test_find_shows_a_correction_after_the_work_of_another_consumer(db, visit):
    failing_consumer(db)
    consume(db, queue="other")
    for queue in ("q", "other"):
        publish(db, {}, queue, message_id="both")
    await_dead(db, 1)
    await_consumer(db, "other", acked=1)
    db.sql("""SELECT acemq.dead_letter_retry(id, '{"ok": 1}') FROM acemq.dead_letters""")
    await_consumer(db, acked=1)
    page = visit(db)
    go(page, "find?id=both")
    expect(page.locator('[data-label="State"]')).to_have_text(["handled", "corrected", "handled"])


def test_the_flow_has_many_routing_keys_above_their_line(db, visit):
    db.sql("SELECT acemq.declare_exchange('shop'), acemq.declare_queue('q')")
    db.sql("SELECT acemq.bind('q', 'shop', 'order.event' || n) FROM generate_series(1, 10) n")
    page = visit(db)
    go(page, "flow")
    edge = page.locator(".edge").filter(has_text="order.event10")
    whole, label = edge.bounding_box(), edge.locator("div").bounding_box()
    assert label["y"] + label["height"] <= whole["y"] + whole["height"] / 2 + 1


def test_an_endpoint_shows_its_answers_and_its_place_in_the_flow(db, visit):
    with endpoint_app.App() as app, endpoint_app.endpoint_relay(db, app):
        app.handle = lambda message: endpoint_app.Answer(*((204,) if message["id"] == "m1" else (422, "no card")))
        db.sql("SELECT acemq.declare_exchange('shop'), acemq.declare_queue('pay'), acemq.bind('pay', 'shop', 'o.*'),"
               " acemq.consumer_define('pay', 'pay', 'acemq.endpoint', %s)",
               (json.dumps({"run_as": endpoint_app.ROLE}),))
        await_consumer(db, "pay", state="consuming")
        publish_numbers(db, [1, 2], "pay")
        await_consumer(db, "pay", acked=1, rejected=1)
        page = visit(db)
        expect(row(page, "422").first).to_contain_text("no card")
        expect(row(page, "422").locator('[data-label="Answered 204"]')).to_have_text("1")
        go(page, "flow")
        expect(page.locator(".flow li").filter(has_text="o.*")).to_contain_text(f"endpoint in {db.name}")


@pytest.mark.extension_only("sagas")
def test_an_unresolved_saga_gets_its_count_and_a_call_that_works(db, visit):
    saga_steps.define(db, saga_steps.local(db, "a"), saga_steps.local(db, "b"))
    db.sql("CREATE TABLE divisor AS SELECT 0 AS n")
    run = saga_steps.start(db, b=saga_steps.FAIL, undo_a="SELECT 1 / n FROM divisor")
    assert saga_steps.finished(db, run)["state"] == "unresolved"
    page = visit(db)
    saga = row(page, "saga_retry")
    expect(saga.locator('[data-label="Unresolved"]')).to_have_text("1")
    db.sql("UPDATE divisor SET n = 1;" + saga.locator("code").inner_text())
    await_until(lambda: db.value("SELECT state FROM acemq.sagas") == "compensated")
