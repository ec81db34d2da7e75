"""Somebody who has only the privilege set operator resolves the guide's incident in Chromium, in two databases."""

import uuid
from decimal import Decimal

import pytest
from playwright.sync_api import expect

import incident
from checks import await_until
from clicking import button, card, confirm, correct, expect_toast, find, go, refresh_until, row
from console import ON_CALL
from managed import relaying_database

BOOKED = [(22, 45), (21, 45), (21, -45)]


@pytest.fixture
def services(db):
    with relaying_database(db.cluster, f"ledger_{uuid.uuid4().hex[:8]}", db.vhost) as ledger:
        incident.set_up(db, ledger)
        incident.begin(db, ledger)
        yield db, ledger


def await_booked(ledger):
    await_until(lambda: ledger.sql("SELECT order_id, euros FROM ledger ORDER BY entry") == BOOKED)


@pytest.mark.both_installs
def test_the_incident(services, visit):
    shop, ledger = services
    page = visit(shop, ledger)
    expect(card(page, ledger.name).locator(".problem").filter(has_text="held keys")).to_contain_text("urgent")
    button(card(page, ledger.name), "Open the dead letters").first.click()

    expect(row(card(page, shop.name), "12 of them have this text")).to_contain_text("1 × exhausted 3 attempts")
    row(card(page, ledger.name), "holds 1 key").get_by_role("link").click()
    expect(card(page, "Waiting behind it: 1")).to_contain_text("card.refunded")
    correct(page, '"45,00"', "45")
    expect(row(page, ledger.name).filter(has_text="handled")).to_be_visible()
    await_booked(ledger)

    find(page, " order-33 ")
    button(row(page, "dead lettered"), "Open").click()
    correct(page, "EURO", "EUR")
    expect_toast(page, "A retry of placed-33 was requested")

    find(page, "order-34")
    button(row(page, "dead lettered"), "Open").click()
    button(page, "Discard").click()
    confirm(page, "Discard", "Discard placed-34?")
    expect_toast(page, "placed-34 is discarded")

    incident.add_missing_rate(shop)
    button(row(card(page, shop.name), "no rate for USD"), "Retry").click()
    confirm(page, "Retry", "Retry 12 dead letters of billing?")
    expect_toast(page, "Retried 12 of 12.")

    invoices = [*((order, Decimal(45)) for order in range(21, 33)), (33, Decimal(50))]
    await_until(lambda: shop.sql("SELECT order_id, euros FROM invoices ORDER BY 1") == invoices)
    assert shop.sql("TABLE acemq.dead_letters") == ledger.sql("TABLE acemq.dead_letters") == []
    assert shop.sql("SELECT message_id, action, role FROM acemq.repairs ORDER BY at") == [
        ("placed-33", "corrected", ON_CALL), ("placed-34", "discarded", ON_CALL)]
    find(page, "order-34")
    expect(row(page, "discarded")).to_contain_text(f"by {ON_CALL}")
    button(page, "Now").click()
    refresh_until(page, page.get_by_text("all is well"), 2)


def tab_to(page, name):
    """Press Tab until the control with this text or label has the focus."""
    target = page.locator("a, button").filter(has_text=name).or_(page.get_by_label(name, exact=True))
    expect(target.first).to_be_enabled()
    for _ in range(60):
        if target.and_(page.locator(":focus")).count():
            return
        page.keyboard.press("Tab")
    pytest.fail(f"Tab does not reach {name}")


@pytest.mark.long_only
def test_the_keyboard_alone_on_a_phone_in_the_dark(services, visit):
    shop, ledger = services
    page = visit(shop, ledger, viewport={"width": 360, "height": 740}, color_scheme="dark")
    places = {"now": "billing", "letters": "45,00", "all": "placed-34", "retries": "None.", "flow": "card.*",
              "find?id=order-21": "dead lettered", "message?db=1&id=1": "card.refunded"}
    for place, text in places.items():
        go(page, place)
        expect(page.get_by_text(text).first).to_be_visible()
        assert page.evaluate("[...document.querySelectorAll('html, section')]"
                             ".every((box) => box.scrollWidth <= box.clientWidth)"), place
    expect(page.locator("body")).to_have_css("background-color", "rgb(16, 18, 24)")

    go(page, "letters")
    tab_to(page, "45,00")
    page.keyboard.press("Enter")
    tab_to(page, "Discard")
    page.keyboard.press("Enter")
    expect(button(page.get_by_role("dialog"), "Cancel")).to_be_focused()
    page.keyboard.press("Enter")
    tab_to(page, "Payload")
    page.keyboard.press("Control+a")
    page.keyboard.type('{"id": 21, "euros": 45}')
    tab_to(page, "Retry with correction")
    page.keyboard.press("Enter")
    expect(button(page.get_by_role("dialog"), "Retry")).to_be_focused()
    page.keyboard.press("Enter")
    await_booked(ledger)

    expect(page.get_by_role("heading", name="Where it has been")).to_be_visible()
    page.keyboard.press("/")
    page.keyboard.type("order-34\n")
    expect(row(page, "dead lettered")).to_contain_text("no rate for XXX")

    # The focus stays with its button while the rows above it change.
    go(page, "now")
    tab_to(page, "Pause: mail")
    shop.sql("SELECT acemq.consumer_pause('billing')")
    expect(row(page, "billing")).to_contain_text("paused")
    expect(page.get_by_label("Pause: mail")).to_be_focused()
