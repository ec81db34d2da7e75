"""Messages whose bodies and properties are arbitrary bytes."""

import struct

import pika

TEXTS = [b"", b"a", b"7", b"\x00", b"a\x00b", b"\xff\xfe", b"\xc3", "é".encode(), "日本😀".encode(), b"\xed\xa0\x80",
         b"'; --%s%n\n", b"-9223372036854775808", b"x" * 255, b"\xff" * 255]
BODIES = TEXTS + [b"{}", b'{"k": 1}', b'{"k": {"a": [1e131071]}}', b'{"k": "\\u0000"}', b'"\\ud800"', b'"\\u65e5"',
                  '{"k": "é"}'.encode(), '{"k": "😀"}'.encode(), b'"\\\xc3\xa9"', b"1e999999", b"[" * 100000, b"{}\x00",
                  b"[" * 2000 + b"]" * 2000, b"\xac\x01", b"\xac\x01\x00", b"\xac\x01\x01", b"\xac\x01\x01\xff",
                  b"\xac\x01\x01missing", "{}".encode("utf-16")]
NAMES = [b"x-acemq-" + name for name in b"id type version correlation causation origin route route-position".split()]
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


def send(db, messages, rng):
    with db.vhost.channel() as channel:
        channel.confirm_delivery()
        for body, properties in messages:
            channel.basic_publish("all", rng.choice(["", "k", "é😀"]), body, properties)
