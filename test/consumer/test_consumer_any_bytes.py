"""Whatever bytes arrive, in any database encoding, the delivery is handled or set aside unchanged."""

import collections
import random
import struct

import pika
import pytest

from checks import await_until
from cluster import Database
from consuming import WAIT, await_consumer, await_effects, consume, consumer, publish
from doctor import await_clean_doctor

pytestmark = pytest.mark.both_installs(long=True)

TEXTS = [b"", b"a", b"7", b"\x00", b"a\x00b", b"\xff\xfe", b"\xc3", "é".encode(), "日本😀".encode(), b"\xed\xa0\x80",
         b"'; --%s%n\n", b"-9223372036854775808", b"x" * 255, b"\xff" * 255]
BODIES = TEXTS + [b"{}", b'{"k": 1}', b'{"k": {"a": [1e131071]}}', b'{"k": "\\u0000"}', b'"\\ud800"', b'"\\u65e5"',
                  '{"k": "é"}'.encode(), '{"k": "😀"}'.encode(), b'"\\\xc3\xa9"', b"1e999999", b"[" * 100000, b"{}\x00",
                  b"[" * 2000 + b"]" * 2000, b"\xac\x01", b"\xac\x01\x00", b"\xac\x01\x01", b"\xac\x01\x01\xff",
                  b"\xac\x01\x01missing", "{}".encode("utf-16")]
NAMES = [b"x-acemq-" + name for name in b"id type version correlation causation origin route route-position".split()]
NAMES += [b"acemq-reply-to", b"traceparent", b"tracestate", b"", b"\xff", b"a\x00", "😀".encode(), b"n" * 255]
WIDTHS = {b"b": 1, b"B": 1, b"s": 2, b"u": 2, b"I": 4, b"i": 4, b"l": 8, b"T": 8, b"D": 5, b"V": 0}


def short(data):
    return bytes([len(data)]) + data


def sized(data):
    return struct.pack(">I", len(data)) + data


def value(rng):
    """An encoded header value of any kind, sometimes deeply nested."""
    kind = rng.choice(list(WIDTHS))
    encoded = rng.choice([kind + rng.randbytes(WIDTHS[kind]), b"S" + sized(rng.choice(TEXTS) * rng.choice([1, 20])),
                          b"x" + sized(rng.choice(TEXTS)), b"d" + struct.pack(">d", rng.choice([2, 0.5, -1e308]))])
    for _ in range(rng.choice([0] * 20 + [1, 3, 30, 200])):
        encoded = rng.choice([b"A" + sized(encoded), b"F" + sized(short(b"k") + encoded)])
    return encoded


class Raw(pika.BasicProperties):
    """Properties that pika would not encode.  The app-id, which comes last, numbers the message."""

    def __init__(self, number, rng):
        super().__init__()
        self.label = short(rng.choice([b"application/json", b"", rng.choice(TEXTS)]))
        self.entries = [short(name) + value(rng) for name in rng.sample(NAMES, rng.randrange(5))]
        self.rest = (b"\x02" + b"".join(short(rng.choice(TEXTS)) for _ in range(3)) + bytes(3) + rng.randbytes(5)
                     + short(rng.choice(TEXTS)) + short(b"%06d" % number))

    def encode(self):
        return [b"\xb6\xe8", self.label, sized(b"".join(self.entries)), self.rest]


@pytest.fixture
def undecoded(monkeypatch):
    """Has pika leave received properties encoded, as Message.headers."""
    def keep(properties, encoded, offset=0):
        properties.exact, properties.kinds = encoded[offset:], None

    monkeypatch.setattr(pika.spec.BasicProperties, "decode", keep)


@pytest.fixture
def encoded_db(request, install, cluster, broker, relay_settings):
    if install == "plain":
        yield request.getfixturevalue("plain_db")
        return
    database = Database(cluster, f"any_bytes_{request.param.lower()}")
    database.vhost = broker.vhost()
    cluster.sql(f"CREATE DATABASE {database.name} ENCODING '{request.param}' LOCALE 'C' TEMPLATE template0")
    for setting, text in {**relay_settings(database.vhost), "client_encoding": "UTF8"}.items():
        cluster.sql(f"ALTER DATABASE {database.name} SET {setting} = %s", (text,))
    database.sql("CREATE EXTENSION acemq")
    yield database
    database.drop()


def send(db, messages, rng):
    with db.vhost.channel() as channel:
        channel.confirm_delivery()
        for body, properties in messages:
            channel.basic_publish("all", rng.choice(["", "k", "é😀"]), body, properties)


def set_aside(db, queue, messages):
    """Wait until every message is accounted for, and compare the copies with what was sent; their numbers."""
    def finished():
        row = consumer(db, queue)
        total = sum(row[name] for name in ("acked", "duplicates", "rejected", "dead_lettered", "parked"))
        return total == len(messages) and row

    row = await_until(finished, WAIT, lambda: str(consumer(db, queue)), 0.1)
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
            ordered_by="payload:k")
    consume(db, "RAISE 'é %', left(m.type, 300);", "fails", max_attempts=2, retry_delay="0")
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
    consume(db, "RAISE 'boom';", db.vhost.declare("q", "all", kind="fanout"), max_attempts=2, retry_delay="0")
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
