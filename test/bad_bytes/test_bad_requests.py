"""No request crashes the console's server, whatever its bytes.  The tier sanitize builds it with the sanitizers."""

import contextlib
import json
import socket

import pytest

from any_bytes import TEXTS
from console import Console, as_operator
from spoiling import order, spoiled


@pytest.fixture
def console(module_db):
    """Its end fails the test if the program has died."""
    with Console(as_operator(module_db)) as started:
        yield started
        assert started.rows("status")


def send(console, data):
    """The server may hang up at any time."""
    with socket.create_connection(("127.0.0.1", console.port), 60) as client, contextlib.suppress(OSError):
        client.sendall(data)
        client.shutdown(socket.SHUT_WR)
        while client.recv(65536):
            pass


def test_each_part_of_a_request(console, rng):
    body = order() + b"\0{}\0"
    host = b"127.0.0.1:%d" % console.port
    good = [b"POST", b" ", b"/call/0/changes", b" HTTP/1.1\r\nHost: ", host, b"\r\nOrigin: ", b"http://" + host,
            b"\r\nAuthorization: ", b"Bearer " + console.token.encode(), b"\r\nContent-Length: ", b"%d" % len(body),
            b"\r\n\r\n", body]
    odd = [b"-1", b"1", b"18446744073709551616", b"/call/", b"/call/0", b"/call/99999999999/status", b"%00", b"/%00",
           b"localhost:", b"http://", b"\0" * 9, *TEXTS]
    for place in range(0, len(good), 2):
        for bad in [*odd, *(data for _, data in spoiled(good[place], rng))]:
            send(console, b"".join([*good[:place], bad, *good[place + 1:]]))
    for _, bad in [*spoiled(b"/app.js", rng), *enumerate(odd)]:
        send(console, b"GET " + bad + b" HTTP/1.1\r\nHost: localhost\r\n\r\n")
    whole = b"".join(good)
    for length in range(0, len(whole), 7):
        send(console, whole[:length])


def test_any_parameter_gets_rows_or_an_error(console, rng):
    for name, bad in spoiled(order(), rng):
        response = console.request("POST", "/call/0/changes", order() + b"\0" + bad[:1_000_000] + b"\0")
        assert response.status == 400 or {"rows", "error"} & json.loads(response.text).keys(), name


def test_a_value_comes_back_as_it_was(console, rng):
    characters = [*map(chr, range(1, 128)), "é", "😀", "\u2028"]
    for _ in range(30):
        key = "".join(rng.choices(characters, k=20))
        (change,) = console.rows("changes", "{}", json.dumps({key: 1}))
        assert change["path"] == key
