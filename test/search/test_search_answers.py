"""What examples/consumers/search does with each kind of message, setting and answer, on a real broker.

The engine is a stand-in.  The program has no database, so these tests have no install.
"""

import base64
import contextlib
import json
import os
import signal
import subprocess
import sys
import threading
import time

import pika
import pytest

import pins
from checks import await_until
from manual import edited
from search_engine import PROGRAM, Program, printed, publisher, unsettled
from stand_in import CREATED, Answer, StandIn

QUEUE = "products-1"
SECRET = "never-printed"


@pytest.fixture(scope="module")
def hasty(tmp_path_factory):
    """The program with shorter waits."""
    path = tmp_path_factory.mktemp("search") / "consumer.py"
    path.write_text(edited(PROGRAM.read_text(), "RETRY_SECONDS = 1", "RETRY_SECONDS = 0.02"))
    return path


class Scene:
    def __init__(self, stack, vhost, path):
        self.stack, self.vhost, self.path = stack, vhost, path
        self.engine = stack.enter_context(StandIn())
        self.publish = stack.enter_context(publisher(vhost, QUEUE))

    def send(self, *ids, **fields):
        for id in ids:
            self.publish({"id": id, "revision": 5, "deleted": False, **fields})

    def start(self, url="http://{}/products-1", **environment):
        return self.stack.enter_context(Program(self.vhost, url.format(self.engine.address), self.path, **environment))

    def await_unsettled(self, count):
        await_until(lambda: unsettled(self.vhost, QUEUE) == count, what=f"{count} messages are left")

    def dead_letters(self, count):
        """Once the queue is empty, there must be just so many."""
        self.await_unsettled(0)
        bodies = [message.body for message in self.vhost.drain(f"{QUEUE}.dlq", count)]
        assert self.vhost.count(f"{QUEUE}.dlq") == 0
        return bodies


@pytest.fixture
def scene(queue_vhost, hasty):
    with contextlib.ExitStack() as stack:
        yield Scene(stack, queue_vhost, hasty)


def error(status, kind, reason="some reason"):
    return {"status": status, "error": {"type": kind, "reason": reason}}


def test_text_stays_data_and_numbers_keep_their_digits(scene):
    id = '"}}\n{"delete": {"_id": "é\\'
    bodies = [b'{"id": %s,\r\n "revision": 5, "deleted": false,\n\n "title": %s}\n' % (2 * (json.dumps(id).encode(),)),
              b'{"id": 9223372036854775807, "revision": 0, "deleted": false, "n": [0.%s, %s]}' % (2 * (b"1" * 5000,)),
              b'{"id": -7, "revision": 9223372036854775807, "deleted": true}']
    for body, kind in zip(bodies, ("product.changed", "product.changed", "product.deleted")):
        scene.publish(body, kind)
    scene.start()
    assert scene.dead_letters(0) == []
    requests = scene.engine.requests
    assert [line for request in requests for line in request.documents] == [b.replace(b"\n", b" ") for b in bodies]
    assert [action for request in requests for action in request.actions] == [
        {"_id": key, "version": revision, "version_type": "external_gte", **more}
        for key, revision, more in [(id, 5, {}), (str(2**63 - 1), 0, {}), ("-7", 2**63 - 1, {"pipeline": "_none"})]]
    assert all("require_alias=true" in request.path for request in requests)


def test_a_bad_message_is_one_dead_letter_and_never_reaches_the_engine(scene):
    good = {"id": 1, "revision": 5, "deleted": False}
    bad = [b"", b"{", b"\xff", b"[]", b"null", b"[" * 100_000, b'{"id": "a\nb", "revision": 5, "deleted": false}',
           json.dumps(good).encode() + b'\n{"delete": {"_id": "1"}}', b'{"id": 1, "revision": 5}',
           *(json.dumps(good | {"id": id}).encode() for id in ("", "é" * 257, "\ud800", None, True, 1.5, [1])),
           *(json.dumps(good | {"revision": revision}).encode() for revision in (-1, 2**63, 1.5, "x", None, True))]
    for body in bad:
        scene.publish(body)
    unknown = [(None, 1), ("order.changed", 1), ("product.changed", 2), ("product.changed", None)]
    for kind, version in unknown:
        scene.publish(b"{}", kind, version)
    scene.send("é" * 256)
    program = scene.start()
    assert sorted(scene.dead_letters(len(bad) + len(unknown))) == sorted(bad + [b"{}"] * len(unknown))
    assert scene.engine.written == ["é" * 256]
    assert program.logged().count("rejected message") == len(bad) + len(unknown)
    assert program.logged().count("unknown message") == len(unknown) and "é" * 257 in program.logged()


def test_each_item_has_its_own_result(scene):
    waits = {"closed": error(400, "index_closed_exception"), "missing": error(404, "index_not_found_exception"),
             "two": error(400, "illegal_argument_exception", "no write index is defined for alias [products-1]"),
             "pipeline": error(400, "illegal_argument_exception", "pipeline with id [p] does not exist"),
             "block": error(403, "cluster_block_exception"), "disk": error(429, "cluster_block_exception"),
             "shards": error(503, "unavailable_shards_exception"), "bare": {"status": 500},
             "model": error(409, "status_exception", "Trained model deployment [m] is not allocated to any nodes"),
             "bare conflict": {"status": 409}, "no reason": error(400, "x", None),
             "other model": error(400, "illegal_argument_exception", "Model not ready yet"),
             "limit": error(400, "validation_exception", "this action would add [2] shards")}
    refused = {"mapping": error(400, "document_parsing_exception", "failed to parse 'no write index'\nERROR"),
               "term": error(400, "illegal_argument_exception", "Document contains at least one immense term"),
               "title": error(400, "illegal_argument_exception", "field [title] is null, cannot process it.")}
    results = {**waits, **refused, "late": error(409, "version_conflict_engine_exception"), "again": {"status": 200}}
    scene.engine.item = lambda id: results.get(id, CREATED)
    scene.send("first", *results, "last")
    program = scene.start()
    scene.await_unsettled(len(waits))
    scene.send("later")
    await_until(lambda: "later" in scene.engine.written)
    scene.await_unsettled(len(waits))
    assert "\nERROR" not in program.logged()
    for id, result in refused.items():
        assert program.logged().count(f"rejected document {id!r}") == 1 and result["error"]["type"] in program.logged()
    results.clear()
    assert sorted(json.loads(body)["id"] for body in scene.dead_letters(len(refused))) == sorted(refused)
    assert sorted(scene.engine.written) == sorted(["first", "again", "last", "later", *waits])


def test_what_a_pipeline_is_known_to_refuse_is_a_dead_letter_at_once(scene):
    refusals = [error(400, "illegal_argument_exception", "Provided Grok expressions do not match field value: [x]"),
                error(400, "find_match", "Unable to find match for dissect pattern: %{a}-%{b} against source: x"),
                error(400, "script_exception", "runtime error")]
    scene.engine.item = lambda id: refusals[int(id) % len(refusals)]
    scene.send(*range(40))
    scene.start()
    assert len(scene.dead_letters(40)) == 40


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("status, kind", [(400, "illegal_argument_exception"), (400, "json_parse_exception")])
def test_a_refusal_in_unknown_words_is_a_dead_letter_once_the_engine_takes_another_document(scene, status, kind):
    """Until then the whole index may be at fault.  A tombstone skips the pipeline, and so proves nothing."""
    scene.engine.item = lambda id: error(status, kind, "new words") if id.startswith("bad") else CREATED
    scene.send("earlier")
    program = scene.start()
    await_until(lambda: scene.engine.written)
    scene.send(*(f"bad {n}" for n in range(40)))
    for id in "gone", "bad tombstone":
        scene.publish({"id": id, "revision": 5, "deleted": True}, "product.deleted")
    program.await_log("41 documents wait", 3)
    assert "rejected" not in program.logged()
    scene.send("good")
    scene.await_unsettled(1)
    assert len(scene.vhost.drain(f"{QUEUE}.dlq", 40)) == 40 and "bad tombstone" not in program.logged()


def test_an_outage_in_unknown_words_makes_no_dead_letter(scene):
    scene.engine.item = lambda _id: error(400, "illegal_argument_exception", "new words")
    scene.send(*range(40))
    scene.start().await_log("40 documents wait", 3)
    scene.engine.item = lambda _id: CREATED
    scene.send("later")
    assert scene.dead_letters(0) == [] and len(scene.engine.written) == 41


@pytest.mark.long_only
@pytest.mark.parametrize("cause", ["item", "request"])
def test_documents_that_wait_hold_up_no_other(scene, tmp_path, cause):
    """The next retry is an hour away, so a change that had to wait for it would never be written."""
    text = edited(PROGRAM.read_text(), "RETRY_SECONDS = 1", "RETRY_SECONDS = 3600")
    scene.path = tmp_path / "consumer.py"
    scene.path.write_text(text)
    if cause == "item":
        scene.engine.item = lambda id: error(409, "status_exception") if id.isdigit() else CREATED
    else:
        scene.engine.whole = lambda request: Answer(429) if request.actions[0]["_id"].isdigit() else None
    scene.send(*range(400))
    program = scene.start()
    program.await_log("400 documents wait")
    earlier = len(scene.engine.requests)
    for id in "abc":
        scene.send(id)
        await_until(lambda id=id: id in scene.engine.written)
    scene.await_unsettled(400)
    assert [len(request.actions) for request in scene.engine.requests[earlier:]] == [1, 1, 1]
    assert program.stop() == 0


def test_a_failed_request_is_repeated_and_its_cause_is_logged(scene):
    login = base64.b64encode(f"user:{SECRET}".encode())
    with StandIn() as elsewhere:
        location = f"http://{elsewhere.address}/products-1/_bulk"
        answers = [(Answer(0), "no answer"), (Answer(200, b"<html>log in</html>"), "log in"),
                   (Answer(401, b"Authorization: Basic " + login), "401"), (Answer(502, b"\xff"), "502"),
                   *((Answer(code, b'{"error": "why"}'), f"{code}: {{") for code in (400, 403, 404, 409, 429, 503)),
                   *((Answer(code, headers={"Location": location}), f"{code}: {location}") for code in (301, 307)),
                   *((Answer(200, body), body.decode()) for body in (
                       b"null", b"{}", b'{"items": []}', b'{"items": [1]}', b'{"items": [{"index": {}}]}'))]
        left = [answer for answer, _ in answers]
        scene.engine.whole = lambda _request: left.pop() if left else None
        scene.send("a", "b", "c")
        program = scene.start(f"http://user:{SECRET}@{{}}/products-1")
        assert scene.dead_letters(0) == elsewhere.requests == left == []
    assert sorted(scene.engine.written) == ["a", "b", "c"]
    assert [text for _, text in answers if text not in program.logged()] == []
    assert SECRET not in program.logged() and login.decode() not in program.logged()


def test_a_document_for_which_every_request_fails_holds_up_no_other(scene):
    scene.engine.whole = lambda request: Answer(429) if any(a["_id"] == "7" for a in request.actions) else None
    scene.send(*range(20))
    scene.start()
    scene.await_unsettled(1)
    assert sorted(map(int, scene.engine.written)) == [n for n in range(20) if n != 7]


def test_a_request_that_is_too_large_is_divided(scene):
    """The largest document does not fit the sockets' buffers, so the server hangs up while it is being sent."""
    scene.engine.max_bytes = 50_000
    scene.send(*range(20), title="x" * 10_000)
    scene.send("large", title="x" * 60_000)
    scene.send("huge", title="x" * 12_000_000)
    scene.send(*range(20, 30))
    program = scene.start()
    assert sorted(json.loads(body)["id"] for body in scene.dead_letters(2)) == ["huge", "large"]
    assert sorted(map(int, scene.engine.written)) == list(range(30))
    assert "rejected document 'huge': 'the request is too large'" in program.logged()


def test_it_takes_only_its_prefetch_of_a_backlog_and_stops_in_an_outage(scene):
    scene.engine.whole = lambda _request: Answer(503)
    with scene.vhost.channel() as channel:
        properties = pika.BasicProperties(headers={"x-acemq-type": "product.changed", "x-acemq-version": 1})
        for _ in range(1600):
            channel.basic_publish("", QUEUE, b'{"id": 1, "revision": 5, "deleted": false}', properties)
        scene.await_unsettled(1600)
    program = scene.start()
    program.await_log("1500 documents wait", 3)
    assert scene.vhost.count(QUEUE) == 100
    assert program.stop() == 0
    await_until(lambda: scene.vhost.count(QUEUE) == 1600)


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("number, status, left", [(signal.SIGTERM, 0, 0), (signal.SIGKILL, -9, 1)],
                         ids=["TERM", "KILL"])
def test_a_signal_during_a_request(scene, number, status, left):
    may_answer = threading.Event()
    scene.engine.whole = lambda _request: may_answer.wait(60) and None
    scene.send("a")
    program = scene.start()
    await_until(lambda: scene.engine.requests)
    assert unsettled(scene.vhost, QUEUE) == 1
    program.process.send_signal(number)
    may_answer.set()
    assert program.process.wait(60) == status
    scene.await_unsettled(left)
    await_until(lambda: scene.vhost.count(QUEUE) == left)


def test_a_silent_engine_is_asked_again(scene, tmp_path):
    text = edited(scene.path.read_text(), "TIMEOUT_SECONDS = 40", "TIMEOUT_SECONDS = 0.3")
    scene.path, has_given_up = tmp_path / "consumer.py", threading.Event()
    scene.path.write_text(text)
    scene.engine.whole = lambda _request: None if has_given_up.is_set() else has_given_up.wait(60) and Answer(0)
    scene.send("a")
    scene.start().await_log("timed out")
    has_given_up.set()
    assert scene.dead_letters(0) == [] and "a" in scene.engine.written


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("is_waiting", [False, True], ids=["idle", "in an outage"])
def test_it_exits_without_a_subscription(scene, is_waiting):
    scene.engine.whole = lambda _request: Answer(503)
    scene.send(*["a"] * is_waiting)
    program = scene.start()
    program.await_log("documents wait" if is_waiting else "reading the queue")
    scene.vhost.delete(QUEUE)
    assert program.process.wait(60) == 1 and "the subscription has ended" in program.logged()
    program.start()
    assert program.process.wait(60) == 1 and "no queue 'products-1'" in program.logged()


@pytest.mark.long_only
@pytest.mark.parametrize("cause", ["one document waits", "the process hangs"])
def test_the_health_file_grows_old_while_the_program_is_stuck(scene, tmp_path, cause):
    path = tmp_path / "health"
    program = scene.start(HEALTH_FILE=str(path))
    await_until(path.exists)
    if cause == "the process hangs":
        program.process.send_signal(signal.SIGSTOP)
    else:
        scene.engine.item = lambda id: error(409, "status_exception") if id == "a" else CREATED
        scene.send("a")
        program.await_log("documents wait")
    stuck_at = time.time()
    # Others are written meanwhile, which must not hide it.
    await_until(lambda: scene.send("b") or time.time() > stuck_at + 1.5, interval=0.1)
    assert path.stat().st_mtime <= stuck_at
    scene.engine.item = lambda _id: CREATED
    program.process.send_signal(signal.SIGCONT)
    await_until(lambda: path.stat().st_mtime > stuck_at + 1.5)

    check = edited(printed("sh", "-mmin"), "/tmp/products-1.health", str(path))
    assert program.stop() == 0
    pins.shell(check, tmp_path, {})
    os.utime(path, (stuck_at - 125, stuck_at - 125))
    pins.shell(check, tmp_path, {}, succeeds=False)


def basic(login):
    return "Basic " + base64.b64encode(login.encode()).decode()


@pytest.mark.long_only
def test_addresses_and_logins_as_people_type_them(scene):
    for url, key, path, authorization in [
            (" http://{}/products-1/\n", "", "/products-1", None),
            ("HTTP://me%40shop:p%2F%3A%25%C3%A9+@{}/a/b c/products%2D1", "", "/a/b%20c/products%2D1",
             basic("me@shop:p/:%é+")),
            ("http://user:p@s:s@{}/products-1", "", "/products-1", basic("user:p@s:s")),
            ("http://token@{}/products-1", "", "/products-1", basic("token:")),
            ("http://{}/products-1", "a2V5+/==\n", "/products-1", "ApiKey a2V5+/=="),
            ("http://{}/products-1", "ApiKey a2V5", "/products-1", "ApiKey a2V5")]:
        scene.send("a")
        program = scene.start(url, SEARCH_API_KEY=key)
        scene.await_unsettled(0)
        program.stop(signal.SIGKILL)
        await_until(lambda: not scene.vhost.broker.eval(
            f'rabbit_amqqueue:consumers_all(<<"{scene.vhost.name}">>)').strip("[]"))
        request = scene.engine.requests[-1]
        assert (request.path.partition("/_bulk?")[0], request.authorization) == (path, authorization)


def test_the_address_of_the_broker_may_have_options(scene):
    address = scene.vhost.url(password=scene.vhost.broker.password) + "?heartbeat=30"
    scene.start(AMQP_URL=address).await_log("reading the queue")
    program = scene.start(AMQP_URL=address.replace(f"/{scene.vhost.name}?", "?"))
    assert program.process.wait(60) == 1 and "no queue 'products-1' in vhost '/'" in program.logged()


@pytest.mark.long_only
def test_a_wrong_setting_is_named_without_its_secret(scene):
    engine, broker = scene.engine.address, f"127.0.0.1:{scene.vhost.broker.port}"
    right = {"SEARCH_URL": f"http://{engine}/products-1",
             "AMQP_URL": scene.vhost.url(password=scene.vhost.broker.password)}
    for name, value, text in [
            *(("SEARCH_URL", url, "SEARCH_URL must be") for url in (
                "", f"{engine}/products-1", f"ftp://{engine}/products-1", f"http://{engine}/products-1?pretty",
                f"http://127.0.0.1:{SECRET}/products-1",
                *(f"http://localhost:{odd}{SECRET}@{engine}/products-1" for odd in ("1/", "1#", "1?", "[")))),
            ("SEARCH_URL", f"http://user:{SECRET}@{engine}/", "must end in the alias"),
            ("SEARCH_API_KEY", f"id:{SECRET}", "Base64"), ("SEARCH_API_KEY", f"{SECRET}\nx", "Base64"),
            *(("AMQP_URL", url, "AMQP_URL must be") for url in (
                "", broker, f"amqp://user@{broker}", f"amqp://localhost:{SECRET}/x@{broker}",
                f"amqp://localhost:1#{SECRET}@{broker}")),
            ("HEALTH_FILE", "/no such folder/health", "could not write HEALTH_FILE"),
            ("AMQP_URL", scene.vhost.url(password=SECRET), "ACCESS_REFUSED")]:
        done = subprocess.run([sys.executable, PROGRAM], env={**right, name: value}, capture_output=True, text=True,
                              timeout=60)
        assert done.returncode == 1 and text in done.stderr and SECRET not in done.stderr, (value, done.stderr)
    program = scene.start("http://user:password@{}/products-1", SEARCH_API_KEY="a2V5")
    assert program.process.wait(60) == 1 and "not both" in program.logged()


CERTIFICATES = """
    request() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 \\
                    -keyout $1.key -out $1.pem -subj /CN="${@:2}"; }
    sign() { request $1 engine -CA $3.pem -CAkey $3.key -addext subjectAltName=$2 -addext basicConstraints=CA:FALSE; }
    request known known -addext keyUsage=keyCertSign
    request unknown unknown -addext keyUsage=keyCertSign
    sign right IP:127.0.0.1 known
    sign wrong-name DNS:engine.invalid known
    sign unknown-authority IP:127.0.0.1 unknown"""


@pytest.mark.long_only
def test_it_checks_the_certificates_of_the_engine_and_the_broker(scene, tmp_path):
    pins.shell(CERTIFICATES, tmp_path, {})
    trust = {"SSL_CERT_FILE": f"{tmp_path}/known.pem"}
    scene.send("a")
    for name in "wrong-name", "unknown-authority":
        with StandIn(f"{tmp_path}/{name}") as server:
            program = scene.start(f"https://{server.address}/products-1", **trust)
            program.await_log("CERTIFICATE_VERIFY_FAILED")
            assert program.stop() == 0
            program = scene.start(AMQP_URL=f"amqps://user:{SECRET}@{server.address}", **trust)
            assert program.process.wait(60) == 1
            assert "CERTIFICATE_VERIFY_FAILED" in program.logged() and SECRET not in program.logged()
            assert server.requests == []
    with StandIn(f"{tmp_path}/right") as server:
        server.max_bytes = 50_000
        scene.send("huge", title="x" * 12_000_000)
        scene.start(f"https://{server.address}/products-1", **trust)
        assert len(scene.dead_letters(1)) == 1 and server.written == ["a"]
