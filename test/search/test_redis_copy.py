"""The script of "Keep the copy in Redis" in docs/how-to/copies.md, on a real Redis."""

import json
import os
import random
import subprocess
import threading

import pytest

import pins
import processes
from catalogue import Catalogue
from checks import await_until
from manual import code_block
from search_engine import printed

pytestmark = pytest.mark.long_only


@pytest.fixture
def redis():
    """A function that runs a command.  The server has only a Unix socket."""
    programs, directory = pins.conda("redis-server=8.8") / "bin", processes.new_dir("redis")
    socket = os.path.join(directory, "socket")
    server = processes.spawn([programs / "redis-server", "--port", "0", "--unixsocket", socket, "--save", ""], None,
                             directory, os.path.join(directory, "log"))

    def call(*command):
        return json.loads(subprocess.check_output([programs / "redis-cli", "-e", "--json", "-s", socket, *command]))

    try:
        await_until(lambda: call("PING") == "PONG", ignoring=(subprocess.CalledProcessError,))
        yield call
    finally:
        server.kill()
        server.wait()


def test_the_copy_ends_equal_to_the_view(db, redis):
    script, draw, enough = code_block("how-to/copies.md", "lua"), random.Random(1), threading.Event()
    enough.set()
    catalogue = Catalogue(db)
    catalogue.run(printed("sql", "queue => 'products-1'"))
    for seed in "abcde":
        catalogue.write(seed, 80, enough)
        catalogue.await_sent()
    bodies = [message.body for message in db.vhost.drain("products-1")]
    assert any(b"\n" in body for body in bodies) and any(json.loads(body)["deleted"] for body in bodies)
    bodies += draw.sample(bodies, len(bodies) // 2)
    draw.shuffle(bodies)
    for body in bodies:
        state = json.loads(body)
        redis("EVAL", script, "1", f"product:{state['id']}", str(state["revision"]), body)
    stored = [json.loads(redis("HGET", key, "body")) for key in redis("KEYS", "product:*")]
    copy = {state["id"]: {name: state[name] for name in state.keys() - {"revision", "deleted"}}
            for state in stored if not state["deleted"]}
    assert copy == dict(db.sql("SELECT id, to_jsonb(v) FROM product_state v"))


def test_revisions_a_microsecond_apart_are_told_apart(redis):
    script, revision = code_block("how-to/copies.md", "lua"), 4_000_000_000_000_000
    for step in (0, 1, 0):
        redis("EVAL", script, "1", "key", str(revision + step), f"body {step}")
    assert redis("HMGET", "key", "revision", "body") == [str(revision + 1), "body 1"]
