"""The page One message shows what is stored, and no slip on it loses a message."""

import json

import pytest
from playwright.sync_api import expect

from checks import await_until
from clicking import await_dead, button, card, confirm, correct, dead_letter, edit, expect_toast, failing_consumer
from clicking import find, go, row
from console import ON_CALL
from consuming import await_effects, call, publish

MARKUP = "<img src=x onerror=\"document.title='run'\"></textarea>'$1&amp;"
NUMBERS = ["1970670598291982290", "0.90000000000000000001", "1.10"]


def stored(db):
    return db.sql("SELECT payload::text FROM acemq.dead_letters ORDER BY id")


def test_text_stays_text_and_numbers_stay_exact(db, visit):
    failing_consumer(db, ordered_by="payload:key")
    db.sql("SELECT setval('acemq.dead_letter_id_seq', 9007199254740992)")  # the next one is no double
    text = json.dumps(MARKUP)
    body = f'{{"key": {text}, "why": {text}, "name": "a\u200bb", "n": [{", ".join(NUMBERS)}]}}'
    assert dead_letter(db, body, MARKUP + " ", type=MARKUP, correlation_id=MARKUP, headers={MARKUP: 2 ** 62 + 1}) % 2
    page = visit(db)
    for place in ("now", "letters", "all"):
        go(page, place)
        expect(page.get_by_text("bad " + MARKUP).first).to_be_visible()
        expect(page.locator("main img")).to_have_count(0)
    find(page, MARKUP)
    button(row(page, "dead lettered"), "Open").click()

    expect(page.get_by_role("heading", level=1)).to_contain_text(MARKUP + "\\u0020")
    expect(page.get_by_label("Headers")).to_contain_text(str(2 ** 62 + 1))
    expect(page.locator("main img")).to_have_count(0)
    edit(page, '"a\\u200bb"', '"a\\u200bb", "ok": 12345678901234567890.10')
    expect(page.locator(".change")).to_have_text(["okis added as12345678901234567890.10"])
    button(page, "Retry with correction").click()
    confirm(page, "Retry")
    await_effects(db, 1)
    assert db.sql("SELECT (payload - 'ok')::text = %s::jsonb::text, payload ->> 'ok' FROM effects", (body,)) == [
        (True, "12345678901234567890.10")]


@pytest.mark.long_only
def test_a_stale_page_does_not_discard_somebody_elses_correction(db, visit):
    failing_consumer(db, ordered_by="payload:key")
    letter = dead_letter(db, '{"key": 1}')
    page = visit(db)
    go(page, f"message?db=0&id={letter}")
    expect(button(page, "Discard")).to_be_visible()
    call(db, "dead_letter_retry", letter, '{"key": 1, "why": "again"}')
    await_dead(db, 1, f"id = {letter} AND error LIKE '%again'")

    for verb in ("Discard", "Retry"):
        button(page.locator("main"), verb).click()
        confirm(page, verb)
        expect_toast(page, "Nothing was done")
        button(page, "Close").click()
    assert stored(db) == [('{"key": 1, "why": "again"}',)]

    # An undo changes the body, but not the time of the failure.
    page.reload()
    expect(page.get_by_text("bad again")).to_be_visible()
    call(db, "dead_letter_restore", letter)
    button(page, "Discard").click()
    confirm(page, "Discard")
    expect_toast(page, "Nothing was done")
    assert stored(db) == [('{"key": 1}',)]


def test_read_only_offers_no_write(db, visit):
    failing_consumer(db)
    letter = dead_letter(db, '{"n": 1}')
    page = visit(db, options=["--read-only"])
    for place, text in [("now", "consuming"), ("letters", "bad data"), (f"message?db=0&id={letter}", '"n": 1')]:
        go(page, place)
        expect(page.get_by_text(text).first).to_be_visible()
        assert set(page.locator("main").locator("button, textarea").all_inner_texts()) <= {"SQL", "Refresh"}
    expect(page.get_by_role("banner")).to_contain_text("read-only")


@pytest.mark.long_only
def test_a_correction_is_checked_while_it_is_typed(db, visit):
    call(db, "schema_register_as", "paid", 1, "json-schema", '{"type": "object", "required": ["cents"]}')
    failing_consumer(db)
    letter = dead_letter(db, '{"cents": 1}', type="paid", headers={"x-acemq-version": 1})
    page = visit(db)
    go(page, f"message?db=0&id={letter}")
    editor, verdict = page.get_by_role("textbox", name="Payload"), page.locator(".verdict")
    for text, said in [('{"euros": 1}', "refused"), ('{"cents": 1,}', "not JSON"), ("", "not JSON"),
                       ('{"cents": "\\u0000"}', "refused"), ('"' + "x" * 5_000_000 + '"', "at most 4 MB")]:
        editor.fill('{"cents": 2}')
        expect(verdict).to_contain_text("passes")
        editor.fill(text)
        expect(verdict).to_contain_text(said)
        expect(button(page, "Retry with correction")).to_be_disabled()
    editor.fill('{"cents":1}')
    expect(verdict).to_contain_text("the same values")
    editor.fill('{"cents": 1}')
    expect(button(page, "Retry")).to_be_enabled()


@pytest.mark.long_only
def test_a_correction_keeps_the_text_of_the_body(db, visit):
    failing_consumer(db)
    body = '\ufeff{\r\n  "$type": "Paid",\r\n  "id": 1.10,\r\n  "name": "a\u200bb"\r\n}'
    letter = dead_letter(db, body)
    page = visit(db)
    go(page, f"message?db=0&id={letter}")
    editor, verdict = page.get_by_role("textbox", name="Payload"), page.locator(".verdict")
    edit(page, "1.10,", '1.10, "ok" 1,')
    expect(verdict).to_contain_text("line 3, column 20")

    draft = editor.input_value()
    button(page, "Flow").click()
    expect(editor).to_have_count(0)
    page.go_back()
    expect(editor).to_have_value(draft)

    page.route("**/call/0/check", lambda route: route.abort(), times=1)
    edit(page, '"ok" 1', '"ok": 1')
    expect(verdict).to_contain_text("passes")
    button(page, "Retry with correction").click()
    confirm(page, "Retry")
    await_effects(db, 1)
    assert bytes(db.value("SELECT body FROM effects")).decode() == body.replace("1.10,", '1.10, "ok": 1,')


@pytest.mark.long_only
@pytest.mark.parametrize("ordered_by", ["none", "payload:key"])
def test_a_correction_that_fails_again_can_be_undone(db, visit, ordered_by):
    failing_consumer(db, ordered_by=ordered_by)
    letter = dead_letter(db, '{"key": 1, "why": "first"}')
    page = visit(db)
    go(page, f"message?db=0&id={letter}")
    correct(page, "first", "second")
    button(row(page, "bad second"), "Open").click()
    expect(card(page, "Who has changed it")).to_contain_text(ON_CALL)
    expect(card(page, "Before its correction")).to_contain_text('"why": "first"')
    button(page, "Undo the correction").click()
    confirm(page, "Undo")
    expect(row(page, "restored")).to_contain_text(ON_CALL)
    assert stored(db) == [('{"key": 1, "why": "first"}',)]


@pytest.mark.long_only
def test_only_a_whole_body_can_be_edited(db, visit):
    failing_consumer(db)
    page = visit(db)
    cases = [(json.dumps({"note": "é" * 300_000}, ensure_ascii=False), "only the start", False),
             ("{" + " " * 600_000, "only the start", False),
             (b"\xff\x00\x01", "ff0001", False),
             ('{"a": ' * 2000 + "1" + "}" * 2000, "14,001 bytes", True),
             ('\ufeff{"broken": ', "no valid JSON", True)]
    for number, (body, text, is_editable) in enumerate(cases):
        go(page, f"message?db=0&id={dead_letter(db, body, f'm{number}')}")
        expect(page.get_by_role("heading", level=1)).to_contain_text(f"m{number}")
        expect(card(page, "Payload")).to_contain_text(text)
        expect(page.get_by_role("textbox", name="Payload")).to_have_count(int(is_editable))
    correct(page, '{"broken": ', '{"ok": 1}')
    assert await_effects(db, 1)[0]["payload"] == {"ok": 1}


@pytest.mark.long_only
def test_a_message_that_waits_for_its_retry_or_its_turn(db, visit):
    failing_consumer(db, ordered_by="payload:key", max_attempts=2, retry_delay="1 h")
    publish(db, {"key": 1}, message_id="first")
    publish(db, {"key": 1, "ok": 1}, message_id="second")
    await_until(lambda: db.value("SELECT count(*) FROM acemq.held_messages") == 2)
    page = visit(db)
    go(page, "retries")
    expect(page.locator("tbody tr")).to_have_count(1)
    button(page, "first").click()
    button(card(page, "Waiting behind it"), "second").click()
    expect(page.get_by_text("waits for its turn")).to_be_visible()
    expect(button(page, "Discard")).to_have_count(0)
    page.go_back()
    correct(page, '"key"', '"ok": 1, "key"')
    assert [effect["id"] for effect in await_effects(db, 2)] == ["first", "second"]


@pytest.mark.long_only
def test_what_waits_for_a_release_is_no_dead_letter_and_nobody_is_invited_to_discard_it(db, visit):
    failing_consumer(db)
    call(db, "consumer_defer", "q", "paid")
    publish(db, {"ok": 1}, message_id="early", type="paid")
    await_until(lambda: db.sql("SELECT FROM acemq.dead_letter"))
    page = visit(db)
    go(page, "letters")
    expect(page.get_by_text("The table has no dead letters.")).to_be_visible()
    button(page, "Waiting").click()
    expect(row(page, "waits for a release").get_by_role("button")).to_have_count(0)
    button(page, "early").click()
    expect(page.locator(".note")).to_contain_text("consumer_defer()")
    expect(card(page, "Payload")).to_contain_text('"ok": 1')
    expect(button(page, "Discard")).to_have_count(0)
