"""The console changes only what its page has shown, and its questions say all that they will do."""

import json

import pytest
from playwright.sync_api import Page, expect

import endpoint_app
from checks import await_until
from clicking import FAILS, await_dead, button, card, confirm, dead_letter, expect_toast, failing_consumer, go
from clicking import row
from cluster import Database
from consuming import await_consumer, await_lock_wait, call, consume, publish, publish_numbers


def held(db: Database, column: str, message_id: str) -> list[tuple]:
    return db.sql(f"SELECT {column} FROM acemq.held_messages WHERE message_id = %s", (message_id,))


def a_stale_tab_spares_a_retry_that_has_failed_again(db: Database, page: Page) -> None:
    publish(db, {"key": 1}, "later", message_id="waits")
    ((waiting,),) = await_until(lambda: held(db, "id", "waits"))
    go(page, f"message?db=0&id={waiting}")
    expect(button(page, "Discard")).to_be_visible()
    call(db, "dead_letter_retry", waiting)
    await_until(lambda: held(db, "attempts, due_at IS NOT NULL", "waits") == [(2, True)])

    button(page, "Discard").click()
    confirm(page, "Discard")
    expect_toast(page, "Nothing was done")
    assert held(db, "attempts", "waits") == [(2,)]
    expect(page.get_by_text("has changed since this page was loaded")).to_be_visible()


def a_discard_spares_the_correction_for_which_it_has_waited(db: Database, page: Page) -> None:
    letters = {name: dead_letter(db, json.dumps({"key": name}), name, type=name) for name in ("one", "group")}
    call(db, "consumer_pause", "q")
    colleague = db.connect()
    for name, place, said in [("group", "letters", "Discarded 0 of 1."),
                              ("one", f"message?db=0&id={letters['one']}", "Nothing was done")]:
        go(page, place)
        button(row(page, "group") if name == "group" else card(page, "Payload"), "Discard").click()
        colleague.cursor().execute("""SELECT acemq.dead_letter_retry(id, payload || '{"ok": 1}')
                                      FROM acemq.dead_letters WHERE id = %s""", (letters[name],))
        confirm(page, "Discard")
        await_lock_wait(db, "acemq-console")
        colleague.commit()
        expect_toast(page, said)
        assert held(db, "payload", name) == [({"key": name, "ok": 1},)]


def resume_names_the_stop_and_counts_the_retries(db: Database, page: Page) -> None:
    consume(db, FAILS, "stops", on_error="stop", max_attempts=1, ordered_by="none")
    publish(db, {}, "stops", message_id="obstacle")
    await_consumer(db, "stops", state="stopped")
    publish(db, {"key": 2}, "later", message_id="keyed")
    await_until(lambda: held(db, "id", "keyed"))
    retries = db.value("SELECT count(*) FROM acemq.held_messages WHERE consumer = 'later'")
    db.sql("SELECT acemq.consumer_pause('stops'), acemq.consumer_pause('later')")
    go(page, "now")
    for name, said in [("stops", 'failed at message "obstacle"'), ("later", f"{retries} retries become due")]:
        page.get_by_label(f"Resume: {name}").click()
        confirm(page, "Resume", said)
        expect_toast(page, f"{name} was asked to resume")


def an_endpoint_can_be_resumed_for_its_release(db: Database, page: Page) -> None:
    def deploy(*deferred: str) -> None:
        db.sql("""SELECT acemq.deploy_begin(), acemq.declare_queue('pay', 'classic');
                  SELECT acemq.consumer_define('pay', 'pay', 'acemq.endpoint', %s);
                  SELECT acemq.consumer_defer('pay', event) FROM unnest(%s::text[]) event;
                  SELECT acemq.deploy_end()""", (json.dumps({"run_as": endpoint_app.ROLE}), list(deferred)))

    with endpoint_app.App() as app, endpoint_app.endpoint_relay(db, app):
        deploy("paid")
        await_consumer(db, "pay", state="consuming")
        publish(db, {}, "pay", message_id="early", type="paid")
        await_until(lambda: db.sql("SELECT FROM acemq.dead_letter WHERE message_id = 'early'"))
        deploy()
        go(page, "now")
        page.get_by_label("Resume: pay").click()
        confirm(page, "Resume", "1 waiting message is released")
        app.await_accepted(1)


def an_unsent_message_is_discarded_before_it_is_retired(db: Database, page: Page) -> None:
    call(db, "declare_exchange", "shop")
    call(db, "outbox_add", "shop", "nobody.y", "{}", message_id="keyless")
    for number in range(3):
        call(db, "outbox_add", "shop", "nobody.y", "{}", message_id=f"keyed{number}", ordering_key="order-7")
    go(page, "now")
    page.get_by_label("Discard: keyless").click()
    confirm(page, "Discard")
    expect_toast(page, "keyless is discarded")
    assert db.sql("SELECT FROM acemq.outbox WHERE message_id = 'keyless'") == []
    expect(row(page, "keyed0").locator('[data-label="Key"]')).to_have_text("order-7")
    expect(row(page, "keyed0").locator('[data-label="Behind it"]')).to_have_text("2")


@pytest.mark.both_installs
def test_only_what_was_seen_is_changed(db, visit):
    """The checks share a database and a page, because those cost the most."""
    failing_consumer(db, ordered_by="payload:key")
    consume(db, FAILS, "later", ordered_by="payload:key", max_attempts=5, retry_delay="1 h")
    page = visit(db)
    a_stale_tab_spares_a_retry_that_has_failed_again(db, page)
    a_discard_spares_the_correction_for_which_it_has_waited(db, page)
    resume_names_the_stop_and_counts_the_retries(db, page)
    an_endpoint_can_be_resumed_for_its_release(db, page)
    an_unsent_message_is_discarded_before_it_is_retired(db, page)


@pytest.mark.long_only
def test_a_double_click_asks_once_and_answers_once(db, visit):
    failing_consumer(db)
    publish_numbers(db, range(45))
    await_dead(db, 45)
    db.sql("INSERT INTO fixed DEFAULT VALUES")
    page = visit(db)
    go(page, "letters")
    # Both presses come before the count is answered.
    button(page, "Retry").evaluate("(retry) => { retry.click(); retry.click(); }")
    expect(page.get_by_role("dialog").last).to_be_visible()
    button(page.get_by_role("dialog").last, "Retry").dblclick()
    expect_toast(page, "Retried 45 of 45.")
    expect(page.locator("dialog")).to_have_count(0)


@pytest.mark.long_only
def test_a_resume_spares_a_stop_that_its_question_has_not_named(db, visit):
    failing_consumer(db, on_error="stop")
    publish_numbers(db, [1, 2])
    await_consumer(db, state="stopped")
    page = visit(db)
    button(page, "Resume").click()
    expect(page.get_by_role("dialog")).to_contain_text('"m1"')
    call(db, "consumer_skip", "q")
    await_until(lambda: '"m2"' in db.value("SELECT coalesce(problem, '') FROM acemq.consumers"))
    confirm(page, "Resume")
    expect_toast(page, "Nothing was done")


@pytest.mark.long_only
def test_the_focus_stays_in_its_row_and_a_notice_on_its_page(db, visit):
    failing_consumer(db)
    consume(db, FAILS, "z", dead_letters="table", max_attempts=1, ordered_by="none")
    letter = dead_letter(db, "{}")
    publish(db, {}, "z")
    await_dead(db, 2)
    page = visit(db)
    last = page.locator("tbody tr").filter(has=page.get_by_text("z", exact=True))
    last.get_by_role("link").focus()
    call(db, "consumer_pause", "q")
    expect(row(page, "paused")).to_be_visible()
    expect(last.get_by_role("link")).to_be_focused()

    page.get_by_label("Pause: z").focus()
    page.keyboard.press("Enter")
    confirm(page, "Pause")
    expect(page.get_by_label("Resume: z")).to_be_visible()
    expect(last.and_(page.locator(":focus-within"))).to_be_visible()

    expect_toast(page, "z is paused")
    go(page, f"message?db=0&id={letter}")
    expect(card(page, "Payload")).to_be_visible()
    assert page.get_by_role("status").inner_text() == ""
