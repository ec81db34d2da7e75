"""What a person does on the console's pages, and dead letters to do it with."""

from playwright.sync_api import expect

from checks import await_until
from consuming import consume, publish_all

# The handler fails until the payload has "ok", or the table `fixed` has a row.
FAILS = """IF NOT m.payload ? 'ok' AND NOT EXISTS (SELECT FROM fixed) THEN
               RAISE 'bad %', coalesce(m.payload ->> 'why', 'data');
           END IF;"""


def failing_consumer(db, **options):
    """The consumer q, whose successful calls are in the table effects."""
    db.sql("CREATE TABLE fixed ()")
    consume(db, FAILS, **{"dead_letters": "table", "max_attempts": 1, "ordered_by": "none", **options})


def await_dead(db, count, condition="true"):
    await_until(lambda: db.value(f"SELECT count(*) FROM acemq.dead_letters WHERE {condition}") == count,
                what=lambda: (db.sql("SELECT message_id, error FROM acemq.dead_letters LIMIT 5"),
                              db.sql("SELECT state, problem FROM acemq.consumers")))


def dead_letter(db, body, message_id="m", **properties):
    """The id of a new dead letter with this JSON text, or these bytes."""
    body = body.encode() if isinstance(body, str) else body
    publish_all(db, [(body, {"message_id": message_id, "content_type": "application/json", **properties})])
    found = await_until(lambda: db.sql("SELECT id FROM acemq.dead_letters WHERE message_id = %s", (message_id,)))
    return found[0][0]


def go(page, place):
    """Open a place such as "message?db=0&id=1"."""
    expect(page.locator("main > .stack")).to_be_attached()
    page.goto(f"{page.url.partition('#')[0]}#{place}")


def button(within, name):
    """The button or link of this text."""
    return within.locator("button, a").get_by_text(name, exact=True)


def card(page, title):
    return page.locator("section").filter(has=page.get_by_role("heading").filter(has_text=title))


def row(within, text):
    return within.locator("tbody tr").filter(has_text=text)


def confirm(page, verb, saying=""):
    """Answer the open question, which must have this text and its SQL."""
    question = page.get_by_role("dialog")
    expect(question).to_contain_text(saying)
    expect(question.locator(".sql")).to_contain_text("acemq.")
    button(question, verb).click()


def expect_toast(page, text):
    expect(page.get_by_role("status")).to_contain_text(text)


def refresh_until(page, locator, count=1):
    """On a busy machine a page rests for long, so ask again as a person would."""
    def is_shown():
        button(page, "Refresh").first.click()
        return locator.count() == count

    await_until(is_shown, interval=0.5, what=lambda: f"{count} of {locator}")


def edit(page, old, new):
    editor = page.get_by_role("textbox", name="Payload")
    assert old in editor.input_value()
    editor.fill(editor.input_value().replace(old, new))


def correct(page, old, new):
    edit(page, old, new)
    button(page, "Retry with correction").click()
    confirm(page, "Retry", "with your correction")


def find(page, text):
    page.get_by_role("searchbox").fill(text)
    page.keyboard.press("Enter")
