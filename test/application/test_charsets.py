"""Text is sent as UTF-8, so a content type that says otherwise is refused, on both installs."""

import psycopg2
import pytest

from consuming import await_effects, consume
from managed import plain_database

CALLS = ["outbox_add('', 'q', {})", "schedule_in('1 h', '', 'q', {})", "schedule_at(now(), '', 'q', {})"]
ADD = "SELECT acemq.outbox_add('', 'q', {}, content_type => %s)"


@pytest.fixture(params=["extension", "plain"])
def install(request, offline):
    if request.param == "extension":
        yield offline
    else:
        with plain_database(offline.cluster, offline.name + "_plain") as plain:
            yield plain


def test_a_label_that_would_change_the_text_is_refused(install):
    for call in CALLS:
        for kind in ("text", "json", "jsonb"):
            with pytest.raises(psycopg2.errors.InvalidParameterValue, match='declares charset "iso-8859-1"'):
                install.sql("SELECT acemq." + call.format(
                    f"""'"é"'::{kind}, content_type => 'application/json; charset=ISO-8859-1'"""))
    for text, label in [("é", 'text/plain;Charset="windows-1252"; a=b'), ("é", "text/plain; a=b; charset = us-ascii"),
                        ("é", "text/xml; charset=Shift_JIS"), ("a", "text/plain; charset=UTF-16")]:
        with pytest.raises(psycopg2.errors.InvalidParameterValue, match="is sent as UTF-8"):
            install.sql(ADD.format("%s::text"), (text, label))
    assert install.value("SELECT count(*) FROM acemq.outbox") == 0


def test_a_label_that_fits_is_taken(install):
    cases = [("é", "text/plain; charset=UTF-8"), ("é", 'text/plain;charset="utf8"'), ("é", "text/charset; a=b"),
             ("é", "text/plain; charset="), ("a", "text/plain; charset=ISO-8859-1")]
    for case in cases:
        install.sql(ADD.format("%s::text"), case)
    stored = install.sql("SELECT convert_from(body, 'UTF8'), content_type FROM acemq.outbox ORDER BY id")
    assert stored == cases
    install.sql(ADD.format(r"'\xe9'::bytea"), ("text/plain; charset=latin1",))


def test_the_way_that_the_hint_gives(db):
    consume(db)
    db.sql(ADD.format("""convert_to('"é"', 'LATIN1')"""), ("application/json; charset=ISO-8859-1",))
    assert await_effects(db, 1)[0]["payload"] == "é"
