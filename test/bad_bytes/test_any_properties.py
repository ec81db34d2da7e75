"""Whatever bytes arrive, in any database encoding, the delivery is handled or set aside unchanged."""

import collections
import random

import pytest

from any_bytes import BODIES, NAMES, Raw, send, short, sized
from checks import await_until
from consuming import WAIT, await_consumer, await_effects, consume, consumer, publish
from doctor import await_clean_doctor

NAMES += [b"acemq-reply-to", b"traceparent", b"tracestate", b"", b"\xff", b"a\x00", "😀".encode(), b"n" * 255]


def set_aside(db, queue, messages):
    """Wait until every message is accounted for, and compare the copies with what was sent; their numbers."""
    def finished():
        row = consumer(db, queue)
        total = sum(row[name] for name in ("acked", "duplicates", "rejected", "dead_lettered", "parked"))
        return total == len(messages) and row

    # The long run has twelve times the messages, which can take a minute even on an idle machine.
    row = await_until(finished, WAIT * max(1, len(messages) // 500), lambda: str(consumer(db, queue)), 0.1)
    copies = (db.vhost.drain(f"{queue}.parked", row["parked"], WAIT)
              + db.vhost.drain(f"{queue}.dlq", row["rejected"] + row["dead_lettered"], WAIT))
    for copy in copies:
        body, sent = messages[int(copy.headers[-6:])]
        assert copy.body == body and copy.headers[2:].startswith(sent.label) and copy.headers.endswith(sent.rest)
        assert all(entry in copy.headers for entry in sent.entries)
    return [int(copy.headers[-6:]) for copy in copies]


@pytest.mark.extension_only("the plain install needs UTF-8", cases=["LATIN1", "SQL_ASCII", "EUC_JP"])
@pytest.mark.both_installs
@pytest.mark.parametrize("encoded_db", ["UTF8", "LATIN1", "SQL_ASCII", "EUC_JP"], indirect=True)
def test_random_deliveries(encoded_db, undecoded, long_run):
    db, rng = encoded_db, random.Random("plain" if encoded_db.is_plain else encoded_db.name)
    mark = db.cluster.log_mark()
    for queue in ("accepts", "fails", "serves"):
        db.vhost.declare(queue, "all", kind="fanout")
    consume(db, "PERFORM acemq.schedule_in('1 day', '', 'later', '{}');", "accepts", idempotency_key="none",
            on_error="dead_letter", ordered_by="payload:k", dead_letters="queue")
    consume(db, "RAISE 'é %', left(m.type, 300);", "fails", max_attempts=2, retry_delay="0", dead_letters="queue")
    consume(db, "RETURN m.headers;", "serves", "jsonb", mode="serve", idempotency_key="header:x-acemq-type")
    messages = [(body, Raw(n, rng)) for n, body in enumerate(BODIES * (60 if long_run else 5))]
    send(db, messages, rng)

    everything = list(range(len(messages)))
    parked = set_aside(db, "accepts", messages)
    handled = db.sql("SELECT (properties ->> 'app_id')::int, e::text FROM effects e WHERE queue = 'accepts'")
    assert sorted(parked + [number for number, _ in handled]) == everything
    assert consumer(db, "accepts")["parked"] == len(parked) < len(handled) * 2
    assert sorted(set_aside(db, "fails", messages)) == everything
    assert set(collections.Counter(set_aside(db, "serves", messages)).values()) == {1}
    assert "terminated by signal" not in db.cluster.log_since(mark)
    await_clean_doctor(db, except_for=["consumers"])  # its last messages may all have been set aside


def test_headers_that_fill_a_frame(db, undecoded):
    consume(db, "RAISE 'boom';", db.vhost.declare("q", "all", kind="fanout"), max_attempts=2, retry_delay="0",
            dead_letters="queue")
    rng = random.Random(1)
    messages = [(b"{}", Raw(n, rng)) for n in range(6)]
    for room, (_, properties) in zip((0, 10, 60, 100, 150, 300), messages):
        properties.entries = []
        filling = 131072 - 20 - len(b"".join(properties.encode())) - 7 - room
        properties.entries = [short(b"f") + b"S" + sized(b"x" * filling)]
    send(db, messages, rng)
    assert sorted(set_aside(db, "q", messages)) == list(range(6))


@pytest.mark.extension_only("the plain install needs UTF-8")
@pytest.mark.parametrize("encoded_db", ["LATIN1"], indirect=True)
def test_text_is_converted_both_ways(encoded_db):
    db = encoded_db
    consume(db, "IF m.id = 'bad' THEN RAISE 'déjà'; END IF; RETURN m.payload;", "é", "jsonb", mode="serve")
    publish(db, '"ü"'.encode(), "é", message_id="ñ", type="日", reply_to=db.vhost.declare("ö"))
    assert [await_effects(db, 1)[0][name] for name in ("payload", "id", "type")] == ["ü", "ñ", "\\xe697a5"]
    assert db.vhost.get("ö", WAIT).body == '"ü"'.encode()
    publish(db, {}, "é", message_id="bad", reply_to="ö")
    assert db.vhost.get("é.dlq", WAIT).headers["x-acemq-error"] == "exhausted 1 attempt: déjà"
    publish(db, "日", "é", reply_to="ö")
    await_consumer(db, "é", parked=1)
