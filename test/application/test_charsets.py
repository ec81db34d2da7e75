"""Text is sent as UTF-8, so a content type by which a consumer would misread it is refused, on both installs."""

import json
import random

import psycopg2
import pytest

from cluster import fetch
from consuming import WAIT, await_consumer, await_effects, call, consume, publish

CALLS = ["outbox_add('', 'q', {})", "schedule_in('1 h', '', 'q', {})", "schedule_at(now(), '', 'q', {})"]
ADD = "SELECT acemq.outbox_add('', 'q', {}, content_type => %s)"


@pytest.mark.both_installs
def test_a_label_that_would_change_the_text_is_refused(offline):
    for form in CALLS:
        for kind in ("text", "json", "jsonb"):
            with pytest.raises(psycopg2.errors.InvalidParameterValue, match='declares charset "iso-8859-1"'):
                offline.sql("SELECT acemq." + form.format(
                    f"""'"é"'::{kind}, content_type => 'application/json; charset=ISO-8859-1'"""))
    for text, label in [("é", 'text/plain;Charset="windows-1252"; a=b'), ("é", "text/plain; a=b; charset = latin9"),
                        ("é", "text/plain, charset=cp1252"), ("a", "text/plain; charset=UTF-16")]:
        with pytest.raises(psycopg2.errors.InvalidParameterValue, match="is sent as UTF-8"):
            offline.sql(ADD.format("%s::text"), (text, label))
    assert offline.value("SELECT count(*) FROM acemq.outbox") == 0


@pytest.mark.both_installs
def test_a_label_that_fits_is_taken(offline):
    cases = [("é", "text/plain; charset=UTF-8"), ("é", 'text/plain;charset="utf8"'), ("é", "text/charset; a=b"),
             ("é", "text/plain; charset="), ("a", "text/plain; charset=ISO-8859-1")]
    for case in cases:
        offline.sql(ADD.format("%s::text"), case)
    stored = offline.sql("SELECT convert_from(body, 'UTF8'), content_type FROM acemq.outbox ORDER BY id")
    assert stored == cases
    offline.sql(ADD.format(r"'\xe9'::bytea"), ("text/plain; charset=latin1",))


@pytest.mark.both_installs
@pytest.mark.parametrize("parameter", [
    "charset=utf8mb4", "charset=utf-8-sig", "charset='utf-8'", "charset=us-ascii", "profile=charset-free"])
def test_a_label_that_consumers_read_as_utf8_is_taken(module_session, parameter):
    for text in ('"Miller"', '"Müller"'):
        fetch(module_session, ADD.format("%s::text"), (text, f"application/json; {parameter}"))
    assert fetch(module_session, "SELECT count(*) FROM acemq.outbox") == [(2,)]


@pytest.mark.long_only
@pytest.mark.compares_installs
@pytest.mark.parametrize("install", ["extension", "plain"])
def test_a_label_is_refused_exactly_if_a_consumer_would_misread_the_text(offline, cluster):
    """test_messages() of the extension reads the same bytes as a consumer does."""
    chance = random.Random(1)
    names = ["charset"] * 4 + ["CHARSET", "x-charset", "profile"]
    values = ("utf-8 UTF8 utf8mb4 utf-32 us-ascii 'latin1' charset Shift_JIS ISO-8859-1 iso8859-1 iso_8859-1 iso8859_1"
              " latin1 latin-1 latin_1 iso-8859-15 iso8859-15 latin9 latin-9 Windows-1252 cp1252 UTF-16 utf16 utf_16"
              " utf-16le utf-16-le utf16le UTF-16BE utf-16-be utf16be").split(" ") + [""]
    outcomes = []
    with cluster.database("reader") as reader:
        for value in values * 8:
            label = "application/json" + "".join(
                chance.choice(["; ", ";", ",", " ", "\t"]) + chance.choice(names)
                + chance.choice(["={}", '="{}"', " = {}", ":{}"]).format(word)
                for word in chance.sample([value, chance.choice(values)], 2)[:chance.choice([1, 2])])
            text = chance.choice(["Miller", "Müller"])
            body = json.dumps(text, ensure_ascii=False)
            reader.sql("SELECT acemq.test_reset();" + ADD.format("%s::bytea"), (body.encode(), label))
            is_misread = reader.value("SELECT payload FROM acemq.test_messages()") != text
            try:
                offline.sql(ADD.format("%s::text"), (body, label))
                outcomes.append(False)
            except psycopg2.errors.InvalidParameterValue:
                outcomes.append(True)
            assert outcomes[-1] == is_misread, (label, text)
    assert 40 < sum(outcomes) < len(outcomes) - 40


def test_the_reason_for_parking_names_the_labels(db):
    db.sql("CREATE FUNCTION take(payload jsonb) RETURNS void LANGUAGE sql AS ''")
    db.vhost.declare("q")
    call(db, "consumer_define", "q", "q", "take", '{"dead_letters": "queue"}')
    await_consumer(db, state="consuming")
    for labels, expected in [
            ({"content_type": "application/xml"}, 'the content type is not JSON (content type "application/xml")'),
            # In the plain install the server finds this one, when the handler is called.
            ({"content_type": "text/plain"}, '(content type "text/plain")'),
            ({"content_type": "application/json", "content_encoding": "zstd"}, '(content encoding "zstd")')]:
        publish(db, b"<a/>", **labels)
        assert db.vhost.get("q.parked", WAIT).headers["x-acemq-error"].endswith(expected)


def test_the_way_that_the_hint_gives(db):
    consume(db)
    db.sql(ADD.format("""convert_to('"é"', 'LATIN1')"""), ("application/json; charset=ISO-8859-1",))
    assert await_effects(db, 1)[0]["payload"] == "é"
