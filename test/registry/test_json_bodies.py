"""A sender checks every body that a receiver would parse as JSON, and leaves other bytes alone."""

import gzip
import json

import psycopg2
import pytest

from cluster import fetch

pytestmark = pytest.mark.both_installs

SCHEMAS = [{"type": "object", "required": ["cents"],
            "properties": {"cents": {"type": "integer"}, "town": {"const": "é"}}},
           {"type": "object", "required": ["euros"]}]
GOOD, BAD, NEWER = b'{"cents": 5}', b'{"cents": 0.5}', b'{"euros": 0.05}'
BOM = b"\xef\xbb\xbf"
JSON, BYTES = "application/json", "application/octet-stream"
UNTELLING = [None, BYTES, "Text/Plain; charset=utf-8", "text/x-json", "application/x-json"]
ADD = "acemq.outbox_add_bytes('', 'paid', %(body)s, version => %(version)s, content_type => %(type)s, headers => %(h)s)"


@pytest.fixture
def session(module_session):
    """Version 1 of the subject paid cannot read version 2.  Nothing is committed."""
    for version, schema in enumerate(SCHEMAS, 1):
        fetch(module_session, "SELECT acemq.schema_register_as('paid', %s, 'json-schema', %s)",
              (version, json.dumps(schema)))
    return module_session


def outcome(session, body, content_type, version=1, headers=None, call=ADD):
    """The SQLSTATE, or else the header acemq-oldest-reader of the added message."""
    fetch(session, "SAVEPOINT attempt")
    try:
        fetch(session, f"SELECT {call}", {"body": body, "version": version, "type": content_type,
                                          "h": headers and json.dumps(headers)})
        return fetch(session, "SELECT DISTINCT headers -> 'acemq-oldest-reader' FROM acemq.outbox")[0][0]
    except psycopg2.Error as error:
        return error.pgcode
    finally:
        fetch(session, "ROLLBACK TO attempt")


def outcomes(session, content_type, as_sent=lambda body: body, **options):
    """Those of a valid payload, an invalid one, a breaking version and an unknown one."""
    return [outcome(session, as_sent(body), content_type, version, **options)
            for body, version in [(GOOD, 1), (BAD, 1), (NEWER, 2), (GOOD, 3)]]


CHECKED = [None, "22023", 2, "AQ001"]
ONLY_MARKED = [None, None, 2, None]
UNCHECKED = [None] * 4


def test_json_that_is_sent_as_bytes_is_checked(session):
    for content_type in JSON, *UNTELLING:
        for before in b"", b" \t\r\n" * 10, BOM, BOM + b"\n":
            assert outcomes(session, content_type, before.__add__) == CHECKED, (content_type, before)


def test_every_way_to_add_checks_it(session):
    options = "version => %(version)s, content_type => %(type)s"
    text = "convert_from(%(body)s, 'UTF8')"
    for call, content_type in [
            (f"acemq.outbox_add('', 'paid', %(body)s::bytea, {options})", None),
            (f"acemq.outbox_add('', 'paid', {text}, {options})", "text/plain"),
            (f"acemq.outbox_add_many('', 'paid', ARRAY[{text}, {text}]::jsonb[], {options})", "text/plain"),
            (f"acemq.schedule_in('1 h', '', 'paid', %(body)s::bytea, {options})", None)]:
        assert outcomes(session, content_type, call=call) == CHECKED, call


def test_broken_json_and_single_values_break_the_schema(session):
    for body in b'{"cents": NaN}', b' [1, ', b'{"cents": 1, "a": "\xff"}', b"null", b" -5\n", BOM + b'"paid"', b"true":
        assert outcome(session, body, BYTES) == "22023", body


def test_other_bytes_pass_with_any_version(session):
    for body in [b"", b" \n", BOM, b"\x00", b"\x08\x96\x01", b"total: 5", b"5 apples", b'"open', b'"\xff"', b"<a/>",
                 b"-", b"1 [", gzip.compress(BAD), b"\xac\x01\x02" + BAD]:
        for content_type in BYTES, "text/plain":
            assert [outcome(session, body, content_type, version) for version in (1, 2, 3)] == [None] * 3, body
    for content_type in "text/csv", "application/x-protobuf", "application/x-ndjson":
        assert outcomes(session, content_type) == UNCHECKED, content_type


def test_compressed_bodies_and_utf16_are_left_to_the_receiver(session):
    assert outcomes(session, JSON, gzip.compress, headers={"compression": "application/x-gzip"}) == ONLY_MARKED
    assert outcomes(session, JSON, headers={"compression": "none"}) == CHECKED
    for encoding in "utf-16", "utf-16-le", "utf-16-be":
        def encoded(body, encoding=encoding):
            return body.decode().encode(encoding)

        assert outcomes(session, f"{JSON}; charset={encoding}", encoded) == ONLY_MARKED, encoding
        assert outcomes(session, f"text/plain; charset={encoding}", encoded) == UNCHECKED, encoding
        assert outcomes(session, BYTES, encoded) == UNCHECKED, encoding
        assert outcome(session, encoded(GOOD), JSON) == "22023", encoding


def test_a_charset_of_single_bytes_is_read_as_the_receiver_reads_it(session):
    for content_type in f"{JSON}; charset=latin1", "text/plain; charset=ISO-8859-15", "text/plain; charset=cp1252":
        assert [outcome(session, b'{"cents": 1, "town": "%s"}' % town, content_type)
                for town in (b"\xe9", b"\xe8", b"\0")] == [None, "22023", "22023"], content_type
    assert outcome(session, b"total\0\xe9", "text/plain; charset=latin1") is None


@pytest.mark.parametrize("threshold", [0, 1000], ids=["stored", "inline"])
def test_the_payload_behind_a_claim_check_is_checked(session, threshold):
    call = ADD.replace("%(body)s", f"acemq.claim_check_encode(%(body)s, {threshold})")
    for content_type in JSON, BYTES:
        assert outcomes(session, content_type, call=call) == CHECKED, content_type
    assert outcomes(session, BYTES, gzip.compress, call=call) == UNCHECKED


def test_a_payload_in_another_store_is_left_to_the_receiver(session):
    for key in b"elsewhere", b"\xff\0", b"", b"k" * 200:
        frame = b"\xac\x01\x01" + key
        assert outcomes(session, JSON, lambda _, frame=frame: frame) == ONLY_MARKED, key
        assert outcomes(session, BYTES, lambda _, frame=frame: frame) == UNCHECKED, key


def test_the_header_of_a_reply_counts_only_on_the_default_exchange(session):
    headers = {"acemq-is-reply": "true"}
    event = ADD.replace("''", "'orders'")
    assert outcomes(session, JSON, headers=headers) == UNCHECKED
    assert outcomes(session, JSON, headers=headers, call=event) == CHECKED
