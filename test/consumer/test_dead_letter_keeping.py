"""A row of acemq.dead_letters keeps its message whole, and the rest of acemq knows of it."""

import random
import struct

import pytest

from any_bytes import BODIES, WIDTHS, Raw, send, short, sized, value
from checks import await_until
from cluster import Database
from consuming import WAIT, await_consumer, await_effects, call, consume, handler, publish, publish_numbers, role
from dead_rows import await_rows, consume_to_table, rows

RETRY_ALL = "SELECT count(*) FILTER (WHERE acemq.dead_letter_retry(id, %s)) FROM acemq.dead_letters"
STAMPS = (b"acemq-replayed-from", b"acemq-replayed-at")


def parts(encoded):
    """Encoded properties as what precedes the headers, the entries by name, and what follows."""
    at = 2
    for flag in (0x80, 0x40):
        at += 1 + encoded[at] if encoded[0] & flag else 0
    before, end, entries = encoded[:at], at + 4 + struct.unpack_from(">I", encoded, at)[0], {}
    at += 4
    while at < end:
        name = encoded[at + 1:at + 1 + encoded[at]]
        start = at + 1 + len(name)
        width = {**WIDTHS, b"d": 8, b"t": 1}.get(encoded[start:start + 1])
        at = start + 1 + (4 + struct.unpack_from(">I", encoded, start + 1)[0] if width is None else width)
        assert name not in entries
        entries[name] = encoded[start:at]
    return before, entries, encoded[end:]


def hold_back(db, *queues):
    for queue in queues:
        call(db, "consumer_pause", queue)
        await_consumer(db, queue, state="paused", in_flight=0)


def random_messages(rng):
    messages = [(body, Raw(n, rng)) for n, body in enumerate(BODIES * 3)]
    for _, properties in messages:
        properties.entries += [short(name) + value(rng) for name in rng.sample(
            [b"acemq-error-code", b"x-acemq-error", b"acemq-replayed-at", b"x-acemq-attempt", b"other"], 2)]
        if rng.random() < 0.3:
            properties.entries.append(short(b"acemq-replay-count") + rng.choice([b"b\x03", b"S" + sized(b"many")]))
    return messages


def by_number(db, queue, count):
    return {int(copy.headers[-6:]): (copy.body, *parts(copy.headers)) for copy in db.vhost.drain(queue, count, WAIT)}


@pytest.mark.long_only
@pytest.mark.parametrize("encoded_db", ["UTF8", "LATIN1"], indirect=True)
@pytest.mark.extension_only("replay needs the extension")
def test_a_retry_sends_what_a_replay_sends(encoded_db, undecoded):  # noqa: F811
    db, rng = encoded_db, random.Random(49)
    for queue in ("queued", "stored"):
        db.vhost.declare(queue, "all", kind="fanout")
    consume(db, "RAISE 'é';", "queued", idempotency_key="none", dead_letters="queue")
    consume_to_table(db, "RAISE 'é';", "stored", idempotency_key="none")
    messages = random_messages(rng)
    send(db, messages, rng)
    await_until(lambda: db.value("SELECT count(*) FROM acemq.dead_letters") == len(messages), WAIT)
    await_until(lambda: db.vhost.count("queued.dlq") + db.vhost.count("queued.parked") == len(messages), WAIT)
    hold_back(db, "queued", "stored")

    db.sql("SELECT acemq.replay('queued.dlq'), acemq.replay('queued.parked')")
    assert db.value(RETRY_ALL, (None,)) == len(messages)
    replayed, retried = (by_number(db, queue, len(messages)) for queue in ("queued", "stored"))
    for copies in (replayed, retried):
        for _, _, entries, _ in copies.values():
            assert len([entries.pop(name) for name in STAMPS][1]) == 1 + 4 + len("2026-03-01T09:30:00.125Z")
    assert retried == replayed


@pytest.mark.long_only
@pytest.mark.both_installs
def test_any_message_is_a_row_and_comes_back_with_its_bytes(db, undecoded):  # noqa: F811
    rng = random.Random(50)
    consume_to_table(db, queue=db.vhost.declare("q", "all", kind="fanout"), idempotency_key="none")
    messages = [(body, Raw(n, rng)) for n, body in enumerate(BODIES + [b"{}"] * 8)]
    for room, (_, properties) in zip((0, 10, 60, 100, 150, 200, 250, 300), messages[len(BODIES):]):
        properties.entries = []
        filling = 131072 - 20 - len(b"".join(properties.encode())) - 7 - room
        properties.entries = [short(b"f") + b"S" + sized(b"x" * filling)]
    messages[0][1].entries = [short(b"x-acemq-correlation") + b"S" + sized(rng.randbytes(20000).hex().encode())]
    send(db, messages, rng)
    await_until(lambda: db.value("SELECT count(*) FROM acemq.dead_letters") == len(messages), WAIT)
    hold_back(db, "q")
    assert db.value(RETRY_ALL, (None,)) == len(messages)
    copies = db.vhost.drain("q", len(messages), WAIT)
    assert sorted(int(copy.headers[-6:]) for copy in copies) == list(range(len(messages)))
    for copy in copies:
        body, sent = messages[int(copy.headers[-6:])]
        assert copy.body == body and copy.headers[2:].startswith(sent.label) and copy.headers.endswith(sent.rest)
        assert all(entry in copy.headers for entry in sent.entries)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_corrected_payload_is_described_as_plain_json(db):
    consume_to_table(db)
    labels = {"application/cloudevents+json": "application/cloudevents+json", None: "application/json",
              "application/json; charset=latin1": "application/json", "avro/binary": "application/json"}
    for label in labels:
        publish(db, b"\x1f\x8b", content_type=label, content_encoding="gzip", message_id=str(label), priority=3,
                headers={"compression": "application/x-gzip", "x-acemq-claim": "key", "tenant": "a"})
    await_rows(db, len(labels))
    hold_back(db, "q")
    mark = db.cluster.log_mark()
    assert db.value(RETRY_ALL, ('{"é": 1}',)) == len(labels)
    assert db.cluster.log_since(mark).count("with a new payload") == len(labels)
    copies = {copy.properties.message_id: copy for copy in db.vhost.drain("q", len(labels), WAIT)}
    for label, described in labels.items():
        copy = copies[str(label)]
        assert (copy.properties.content_type, copy.properties.content_encoding) == (described, None)
        assert (copy.body, copy.properties.priority) == ('{"é": 1}'.encode(), 3)
        assert {"compression", "x-acemq-claim", "tenant"} & set(copy.headers) == {"tenant"}


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_row_keeps_its_claim_check(db):
    consume_to_table(db)
    for number, threshold in ((1, 0), (2, 0), (3, 100)):
        publish(db, bytes(db.value("SELECT acemq.claim_check_encode(%s, %s)", (b'{"n": %d}' % number, threshold))),
                content_type="application/json", message_id=f"m{number}")
    found = await_rows(db, 3)
    assert [(row["payload"], bytes.fromhex(row["body"][2:])) for row in found] == [
        ({"n": n}, b'{"n": %d}' % n) for n in (1, 2, 3)]
    db.sql("UPDATE acemq.claim_check SET created_at = created_at - interval '1 year'")
    call(db, "dead_letter_discard", found[1]["id"])
    assert call(db, "claim_check_purge", "0") == 1

    # The time in the table is not the payload's age.
    handler(db, name="handle_q")
    hold_back(db, "q")
    assert db.value(RETRY_ALL, (None,)) == 2
    await_until(lambda: db.vhost.count("q") == 2 and db.value("SELECT count(*) FROM acemq.outbox") == 0, WAIT)
    assert call(db, "claim_check_purge", "1 h") == 0
    call(db, "consumer_resume", "q")
    assert [effect["payload"] for effect in await_effects(db, 2)] == [{"n": 1}, {"n": 3}]


@pytest.mark.long_only
@pytest.mark.both_installs
def test_find_message_and_the_metrics_show_rows_and_the_brokers_own_dead_letters(db):
    call(db, "declare_queue", "q", "classic")
    call(db, "topology_wait", "60 s")
    publish(db, {}, message_id="expired", expiration="0")
    consume_to_table(db, declare=False)
    publish(db, {}, message_id="m1", correlation_id="order-1")
    publish(db, b"{", message_id="m2", correlation_id="order-1", content_type="application/json")
    first, _ = await_rows(db, 2)
    with role(db, "operator") as operator:
        db.sql(f"SET ROLE {operator}")
        assert db.sql("SELECT state, place, detail FROM acemq.find_message('m1')") == [
            ("dead_lettered", "consumer q", f"dead letter {first['id']}: exhausted 1 attempt: no")]
        assert db.sql("SELECT message_id, state FROM acemq.find_message('order-1')") == [
            ("m1", "dead_lettered"), ("m2", "parked")]
        assert db.sql("SELECT labels, value FROM acemq.metrics WHERE name = 'acemq.dead.letters' ORDER BY 1") == [
            ({"consumer": "q", "queue": "q", "outcome": kind}, 1) for kind in ("dead_lettered", "parked")]
    assert db.vhost.get("q.dlq", WAIT).properties.message_id == "expired"
    assert db.sql("SELECT FROM acemq.queues WHERE name = 'q.dlq'")


@pytest.mark.long_only
def test_rows_are_dumped_and_a_test_reset_removes_them(db):
    consume_to_table(db)
    publish_numbers(db, [1, 2])
    before = await_rows(db, 2)
    dump = f"{db.cluster.sockets}/{db.name}.dump"
    copy = Database(db.cluster, db.name + "_copy")
    db.cluster.sql(f"CREATE DATABASE {copy.name}")
    try:
        server = ("-h", db.cluster.sockets, "-p", str(db.cluster.port), "-U", "postgres")
        db.cluster.run("pg_dump", *server, "-Fc", "-f", dump, db.name)
        db.cluster.run("pg_restore", *server, "--exit-on-error", "-d", copy.name, dump)
        assert rows(copy) == before
        assert copy.value("SELECT nextval('acemq.dead_letter_id_seq')") > before[-1]["id"]
        copy.sql("SELECT acemq.test_reset()")
        assert rows(copy) == []
    finally:
        copy.drop()


def test_a_sequence_that_was_not_copied_catches_up(db):
    consume_to_table(db)
    publish_numbers(db, [1, 2])
    await_rows(db, 2)
    db.sql("SELECT setval('acemq.dead_letter_id_seq', 1, false)")
    publish_numbers(db, [3])
    assert [row["id"] for row in await_rows(db, 3)] == [1, 2, 3]


def test_a_message_stays_in_its_queue_while_its_row_cannot_be_written(db):
    consume_to_table(db)
    db.sql("""CREATE FUNCTION swallow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
              CREATE TRIGGER swallow BEFORE INSERT ON acemq.dead_letter FOR EACH ROW EXECUTE FUNCTION swallow()""")
    publish_numbers(db, [1])
    await_until(lambda: "kept a message from being added" in str(db.sql("TABLE acemq.consumers")), WAIT)
    db.sql("DROP TRIGGER swallow ON acemq.dead_letter")
    assert await_rows(db, 1)[0]["message_id"] == "m1" and db.vhost.count("q.dlq") == 0
