"""The script of docs/views/redis.md, on a real Redis."""

import json
import pathlib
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


class Redis:
    """A server with the manual's settings and only a Unix socket.  Call it with a command."""

    def __init__(self):
        self.programs, self.directory = pins.conda("redis-server=8.8") / "bin", pathlib.Path(processes.new_dir("redis"))
        self.socket = self.directory / "socket"
        (self.directory / "redis.conf").write_text(code_block("views/redis.md", "conf", containing="appendonly"))

    def __call__(self, *command):
        return json.loads(subprocess.check_output(
            [self.programs / "redis-cli", "-e", "--json", "-s", self.socket, *command], stderr=subprocess.STDOUT))

    def start(self):
        command = [self.programs / "redis-server", "redis.conf", "--port", "0", "--unixsocket", self.socket]
        self.server = processes.spawn(command, None, self.directory, self.directory / "log")
        await_until(lambda: self("PING") == "PONG", ignoring=(subprocess.CalledProcessError,))

    def kill(self):
        self.server.kill()
        self.server.wait()


@pytest.fixture
def redis():
    server = Redis()
    try:
        server.start()
        yield server
    finally:
        server.kill()


def test_the_copy_ends_equal_to_the_view(db, redis):
    script, draw, enough = code_block("views/redis.md", "lua"), random.Random(1), threading.Event()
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
    script, revision = code_block("views/redis.md", "lua"), 4_000_000_000_000_000
    for step in (0, 1, 0):
        redis("EVAL", script, "1", "key", str(revision + step), f"body {step}")
    assert redis("HMGET", "key", "revision", "body") == [str(revision + 1), "body 1"]


def test_an_answered_write_survives_a_crash(redis):
    for n in range(50):
        redis("EVAL", code_block("views/redis.md", "lua"), "1", f"key:{n}", "5", "body")
    redis.kill()
    redis.start()
    assert redis("DBSIZE") == 50
    assert redis("CONFIG", "GET", "appendfsync") == {"appendfsync": "always"}, "for a crash of the machine"


def test_a_server_with_the_default_settings_is_refused(redis):
    redis("CONFIG", "SET", "appendonly", "no")
    with pytest.raises(subprocess.CalledProcessError) as refused:
        redis("EVAL", code_block("views/redis.md", "lua"), "1", "key", "5", "body")
    assert b"needs appendonly yes" in refused.value.output and redis("DBSIZE") == 0
