"""A seeded generator that spoils good inputs, in the ways that serializers, proxies and full disks do.

ACEMQ_BYTES_SEED chooses other inputs.
"""

import codecs
import gzip
import json
import os

import pytest

SEED = os.environ.get("ACEMQ_BYTES_SEED", "1")
MB = 1024 * 1024

# Each keyword makes the check read another part of a payload.
SCHEMA = json.dumps({"type": "object", "required": ["id"], "properties": {
    "id": {"type": "integer"}, "k": {"type": "string", "pattern": "^[^#]*$"}, "tags": {"uniqueItems": True},
    "next": {"$ref": "#"}}})


def order(size=0):
    """A payload that fits SCHEMA, and is longer than `size` by about 50 bytes."""
    return '{{"id": 7, "k": "é😀", "tags": [1, 2], "note": "{}"}}'.format("n" * size).encode()


def _inserted(good, addition, rng):
    at = rng.randint(0, len(good))
    return good[:at] + addition + good[at:]


def _as_member(good, name, value):
    """An object keeps its form, so that the value gets past the parser."""
    return good[:-1] + b', "' + name + b'": ' + value + b"}" if good.endswith(b"}") else value


def _flipped(good, rng):
    spoiled = bytearray(good or b"x")
    for _ in range(3):
        spoiled[rng.randrange(len(spoiled))] ^= 1 << rng.randrange(8)
    return bytes(spoiled)


def _nested(rng):
    opening, closing = rng.choice([(b"[", b"]"), (b'{"id": 1, "next": ', b"}")])
    depth = rng.choice([40, 300, 5000, 100_000])
    return opening * depth + b"1" + closing * rng.choice([0, depth, depth])


SPOILERS = {
    "nothing": lambda good, rng: good,
    "empty": lambda good, rng: b"",
    "zero at the start": lambda good, rng: b"\0" + good,
    "zero in the middle": lambda good, rng: _inserted(good, b"\0", rng),
    "zero at the end": lambda good, rng: good + b"\0",
    "UTF-16": lambda good, rng: good.decode(errors="replace").encode(rng.choice(["utf-16", "utf-16-le", "utf-16-be"])),
    "byte order mark": lambda good, rng: codecs.BOM_UTF8 + rng.choice([good, good, b""]),
    "serializer's prefix": lambda good, rng: b"\0\0\0\0" + bytes([rng.randint(1, 4)]) + good,
    "frame's prefix": lambda good, rng: rng.choice([b"\xac\x01\x00", b"\xac\x01\x01", b"\xae\x01\x02"]) + good,
    "gzip": lambda good, rng: gzip.compress(rng.choice([good, b"\0" + good]), 1, mtime=0),
    "cut gzip": lambda good, rng: gzip.compress(good, 1, mtime=0)[:-rng.randint(1, 12)],
    "cut UTF-8": lambda good, rng: rng.choice([_inserted(good, b"\xf0\x9f", rng), good + b"\xc3"]),
    "cut JSON": lambda good, rng: good[:rng.randint(0, len(good))],
    "flipped bits": _flipped,
    "escaped zero": lambda good, rng: _as_member(good, b"k", rb'"a\u0000b"'),
    "lone surrogate": lambda good, rng: _as_member(good, b"k", rng.choice([rb'"\ud83d"', rb'"\ude00"',
                                                                           b'"\xed\xa0\x80"'])),
    "huge number": lambda good, rng: _as_member(good, b"id", rng.choice([b"1e131071", b"1e999999", b"-1e-999999",
                                                                         b"9" * 200_000, b"NaN"])),
    "deep nesting": lambda good, rng: _as_member(good, b"next", _nested(rng)),
    "quotes": lambda good, rng: _inserted(good, b"'\"\\%s%n$1{,}\r\n\x01", rng),
    "repeated": lambda good, rng: (good or b"x") * (rng.choice([256, 3000, 70_000]) // len(good or b"x") + 1),
}


def spoiled(good, rng, count=None):
    """The name and the result of each spoiler, or of so many of them."""
    names = list(SPOILERS) if count is None else rng.sample(list(SPOILERS), count)
    return [(name, SPOILERS[name](good, rng)) for name in names]


def in_both_encodings(test):
    """Gives `encoded_db` its encoding.  The gate has only UTF8."""
    encodings = ["UTF8", pytest.param("LATIN1", marks=[
        pytest.mark.long_only, pytest.mark.extension_only("the plain install needs UTF-8")])]
    return pytest.mark.parametrize("encoded_db", encodings, indirect=True)(test)
