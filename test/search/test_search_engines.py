"""docs/views/search.md and its program on real engines.  They are in one file, so that one engine runs at a time."""

import concurrent.futures
import contextlib
import json
import os
import random
import re
import signal
import sys
import threading
import urllib.parse

import pytest

import processes
from catalogue import IndexedCatalogue, WrongIndex
from checks import await_until
from manual import edited
from search_engine import ENGINES, PROGRAM, Engine, Program, printed, publisher, unsettled

pytestmark = pytest.mark.long_only

# The engine forgets a deleted document's version at once, instead of after a minute.
FORGETFUL = {"index.gc_deletes": "0s"}


@pytest.fixture(scope="module", params=ENGINES)
def engine(request):
    with Engine(request.param, {"http.max_content_length": "1mb"}, "-Xms512m -Xmx512m -XX:TieredStopAtLevel=1") as node:
        yield node


@pytest.fixture
def catalogue(db, engine):
    with contextlib.ExitStack() as stack:
        yield IndexedCatalogue(stack, db, engine)


@contextlib.contextmanager
def writers(catalogue, seed, count):
    """Three sessions write during the block, and each has at least so many transactions."""
    enough = threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        running = [pool.submit(catalogue.write, f"{seed}/{n}", count, enough) for n in range(3)]
        try:
            yield
        finally:
            enough.set()
        for writer in running:
            writer.result()


def repeat_shuffled(catalogue, draw, messages, beside=lambda: None):
    """Send old messages again in four parts, and call `beside` after each."""
    messages = messages + draw.sample(messages, len(messages) // 2)
    draw.shuffle(messages)
    for part in range(4):
        with publisher(catalogue.vhost, "products-1") as publish:
            for message in messages[part::4]:
                publish(message.body, message.headers["x-acemq-type"])
        beside()


def run_history(catalogue, seed, count, faults, path=PROGRAM):
    """The index gets each message as it is sent, and then again, late and in any order."""
    draw = random.Random(seed)
    catalogue.engine.call("PUT", "/products-1/_settings", FORGETFUL)
    catalogue.vhost.declare("late", exchange="products", binding="product.*")
    programs = [catalogue.start(path=path) for _ in range(2)]
    catalogue.run(printed("sql", "queue => 'products-1'"))

    def kill_a_program():
        program = draw.choice(programs)
        program.stop(draw.choice([signal.SIGKILL, signal.SIGKILL, signal.SIGTERM]))
        catalogue.supervise()

    late = []
    for number, fault in enumerate(faults):
        with writers(catalogue, f"{seed}/{number}", count):
            late += catalogue.vhost.drain("late", count // 2, 120)
            repeat_shuffled(catalogue, draw, late[-count:], kill_a_program)
            fault(catalogue)
    catalogue.compare()
    late += catalogue.vhost.drain("late")
    assert {message.headers["x-acemq-type"] for message in late} == {"product.changed", "product.deleted"}
    repeat_shuffled(catalogue, draw, draw.sample(late, min(len(late), 4 * count)), kill_a_program)
    catalogue.compare()


def kill_the_engine(catalogue):
    catalogue.engine.kill()
    catalogue.engine.start()


def kill_the_broker(catalogue):
    catalogue.vhost.broker.kill()
    catalogue.vhost.broker.start()
    await_until(lambda: unsettled(catalogue.vhost, "products-1") >= 0, ignoring=(RuntimeError,))
    catalogue.supervise()


def no_fault(_catalogue):
    pass


def test_the_index_ends_equal_to_the_view(catalogue, by_size):
    seed = f"{catalogue.engine.kind}/{catalogue.db.is_plain}"
    faults = [kill_the_engine, kill_the_broker] * by_size(gate=1, release=1, long=4)
    random.Random(seed).shuffle(faults)
    catalogue.db.sql("SELECT acemq.topology_wait('60 s')")
    catalogue.vhost.broker.save_queues()
    run_history(catalogue, seed, by_size(gate=100, release=200, long=1000), faults)


MISTAKES = {
    "real deletes": [
        ("            return Write(", "            if deleted:\n"
         "                return Write(tag, key, action.replace('index', 'delete', 1).encode() + b'\\n', True, 0)\n"
         "            return Write("),
        ('item["index"]', 'item.get("index") or item["delete"]'), ("(200, 201)", "(200, 201, 404)")],
    "no versions": [(', "version": int(revision), "version_type": "external_gte"', "")],
}


@pytest.mark.extension_only("it tests the scenario, with a program that does not see the install")
@pytest.mark.parametrize("mistake", MISTAKES)
def test_the_index_goes_wrong_with(catalogue, tmp_path, mistake):
    text = PROGRAM.read_text()
    for old, new in MISTAKES[mistake]:
        text = edited(text, old, new)
    (tmp_path / "consumer.py").write_text(text)
    with pytest.raises(WrongIndex):
        run_history(catalogue, mistake, 200, [no_fault], tmp_path / "consumer.py")


@contextlib.contextmanager
def printed_program(catalogue, alias):
    """The page's command line, with this test's addresses."""
    command, directory = printed("sh", "consumer.py"), processes.new_dir("search")
    for old, new in [("amqp://guest:guest@localhost", catalogue.vhost.url(password=catalogue.vhost.broker.password)),
                     ("localhost:9200/products-1", f"{catalogue.engine.address}/{alias}"),
                     ("/tmp/", f"{directory}/"), ("python3", f"exec {sys.executable}")]:
        command = edited(command, old, new)
    log = os.path.join(directory, "log")
    process = processes.spawn(["bash", "-c", command], None, PROGRAM.parent, log)
    try:
        yield
    finally:
        process.terminate()
        assert process.wait(60) == 0, processes.tail(log)


def run_commands(catalogue, commands):
    """rabbitmqctl goes to the test's own node and virtual host."""
    output = ""
    while commands.strip().startswith("rabbitmqctl"):
        line, _, commands = commands.strip().partition("\n")
        output += catalogue.vhost.broker.ctl(*line.split()[1:], "-p", catalogue.vhost.name)
    return output + catalogue.engine.shell(commands)


def test_the_page_as_it_is_printed(catalogue):
    engine, db = catalogue.engine, catalogue.db
    with contextlib.ExitStack() as old_program:
        old_program.enter_context(printed_program(catalogue, "products-1"))
        catalogue.run(printed("sql", "queue => 'products-1'"))
        await_until(lambda: "Steel kettle" in engine.shell(printed("sh", "_search")), interval=0.2)
        catalogue.run("DELETE FROM products WHERE id = 2; INSERT INTO products VALUES (1000, 'Mug', 5)")
        catalogue.compare()
        assert engine.call("GET", "/products/_doc/2")["_source"]["deleted"] is True
        assert engine.call("GET", "/products/_count?q=price:%3E39.5")["count"] == 1

        # A restore loses a row without a trace, and a purge forgets a deleted one.
        db.sql("SET LOCAL session_replication_role = replica;"
               "DELETE FROM products WHERE id = 1000; DELETE FROM acemq.state WHERE id = '1000'")
        assert db.value("SELECT acemq.state_purge('product', '0')") == 1
        with pytest.raises(WrongIndex):
            catalogue.compare()

        mappings = printed("sh", "mappings").replace("products-1", "products-2").partition('"aliases"')[0]
        engine.shell(mappings + '"aliases": {"products-2": {}}}\'')
        with contextlib.ExitStack() as new_program:
            with writers(catalogue, "page", 30):
                catalogue.run(printed("sql", "declare_queue('products-2')"))
                new_program.enter_context(printed_program(catalogue, "products-2"))
            catalogue.await_sent()
            catalogue.await_empty("products-2")
            await_until(lambda: {"products-2\t0", "products-2.dlq\t0"} <= set(
                run_commands(catalogue, printed("sh", "list_queues")).splitlines()))
            with writers(catalogue, "move", 30):
                run_commands(catalogue, printed("sh", "_aliases"))
                old_program.close()
                catalogue.run(printed("sql", "unbind"))
                run_commands(catalogue, printed("sh", "delete_queue"))
            catalogue.compare("products-2")
    assert engine.request("GET", "/products-1-data")[0] == engine.request("GET", "/products/_doc/1000")[0] == 404
    assert db.sql("SELECT name FROM acemq.topology WHERE name LIKE '%products-1%'") == []


def test_a_refused_row_is_one_dead_letter_and_leaves_the_older_document(catalogue):
    program = catalogue.start()
    catalogue.run(printed("sql", "queue => 'products-1'"))
    catalogue.compare()
    digits = "12345678901234567890.12345678901234567890"
    catalogue.run(f"UPDATE variants SET colour = repeat('x', 40000) WHERE id = 1; UPDATE products SET price = {digits}"
                  " WHERE id = 2; INSERT INTO products VALUES (3, repeat('large ', 300000), 1), (4, 'NaN', 'NaN')")
    catalogue.await_sent()
    catalogue.await_empty()
    assert sorted(json.loads(message.body)["id"] for message in catalogue.vhost.drain("products-1.dlq", 3)) == [1, 3, 4]
    for text in ("'1': .*immense term", "'3': .*too large", "'4': .*price"):
        assert len(re.findall(f"rejected document {text}", program.logged())) == 1
    found = catalogue.engine.found()
    assert sorted(found) == ["1", "2"] and found["1"]["variants"][0]["colour"] == "red"
    assert digits.encode() in catalogue.engine.request("GET", "/products/_doc/2")[1]


# ---- The program and the engine alone.  No database takes part, so there is no install. ----


@pytest.fixture
def vhost(queue_vhost, engine):
    """With the queue, and an index whose id is text."""
    engine.shell(printed("sh", "mappings").replace('"id": {"type": "long"}', '"id": {"type": "keyword"}', 1))
    yield queue_vhost
    engine.delete_indexes()


def document(id, **fields):
    return {"id": id, "revision": 5, "deleted": False, **fields}


def test_odd_ids_and_values(vhost, engine):
    ids = ["a/b?c#d", " ", 'quote"\\', "two\nlines", "007", "7", "-7", "_all", "*", "é" * 256, "\U0001f600",
           "AA", "AA=="]
    refused = [document("é" * 257), document("meta", _id=1), document("object", title={"a": 1}),
               document("dots", **{".": 1}), document("nameless", **{"": 1}), document("unmapped", weight=1),
               document("fraction", variants=[{"stock": 1.9}]), document("two types", specs={"a": [1, "x"]}),
               document("dotted key", specs={".": 1}), document("empty key", specs={"": 1}),
               document("leaf and object", specs={"b": 1, "b.c": 1}), document("no object", specs=[1]),
               document("deep key", specs={".".join("a" * 30): 1}),
               document("range", variants=[{"stock": 2**40}]),
               document("fields", specs={f"f{n}": 1 for n in range(1001)}),
               document("many", variants=[{"id": 1}] * 10001)]
    refused = [json.dumps(body).encode() for body in refused] + [
        b'{"id": "%d", "revision": 5, "deleted": false, %s}' % pair for pair in enumerate(
            [b'"price": 1e999', b'"price": NaN', b'"price": ' + b"9" * 5000, b'"price": 1, "price": 2',
             b'"deep": ' + b'{"a": ' * 200 + b"1" + b"}" * 200])]
    with publisher(vhost, "products-1") as publish:
        for body in [*refused, *map(document, ids)]:
            publish(body)
    with Program(vhost, f"http://{engine.address}/products-1"):
        await_until(lambda: unsettled(vhost, "products-1") == 0, interval=0.1)
    assert engine.found() == {id: {"id": id} for id in ids}
    assert sorted(message.body for message in vhost.drain("products-1.dlq", len(refused))) == sorted(refused)


def write_all(vhost, engine, *bodies):
    with publisher(vhost, "products-1") as publish, Program(vhost, f"http://{engine.address}/products-1"):
        for body in bodies:
            publish(body)
            await_until(lambda: unsettled(vhost, "products-1") == 0, interval=0.1)


def test_the_keys_of_a_json_column_keep_their_fractions(vhost, engine):
    write_all(vhost, engine,
              document("a", specs={"size": 7, "box": {"sides": [7]}, "fine": 0.5, "note": "2030-01-02"}),
              document("b", specs={"size": 7.4, "box": {"sides": [7.4]}, "fine": 16777217.5, "note": "soon"}))
    assert sorted(engine.found()) == ["a", "b"]
    for field, bound in [("size", 7.2), ("box.sides", 7.2), ("fine", 16777217.25)]:
        query = {"query": {"range": {f"specs.{field}": {"gt": bound}}}}
        assert [hit["_id"] for hit in engine.call("POST", "/products/_search", query)["hits"]["hits"]] == ["b"]


def set_pipeline(engine, kind, processor):
    engine.call("PUT", "/_ingest/pipeline/p", {"processors": [processor]})
    engine.call("PUT", "/products-1-data/_settings", {f"index.{kind}_pipeline": "p"})


def test_a_tombstone_skips_the_default_pipeline(vhost, engine):
    """This build of Elasticsearch has only one processor, which adds a field."""
    set_pipeline(engine, "default", {"lowercase": {"field": "title"}} if engine.kind == "opensearch" else
                 {"set_security_user": {"field": "specs", "properties": ["username"]}})
    tombstone = document("a", revision=6, deleted=True)
    write_all(vhost, engine, document("a", title="A"), document("b", title="B"), tombstone, document("a", title="A"))
    assert list(engine.found()) == ["b"] and engine.found()["b"] != {"id": "b", "title": "B"}
    assert engine.call("GET", "/products/_doc/a")["_source"] == tombstone and vhost.count("products-1.dlq") == 0


# A processor, a title that it takes, and one that it refuses.
PROCESSORS = {
    "grok": ({"patterns": ["%{IP:specs.ip}"]}, "10.0.0.1", "x"),
    "dissect": ({"pattern": "%{specs.a}-%{specs.b}"}, "a-b", "x"),
    "convert": ({"type": "boolean"}, "true", "x"),
    "json": ({}, '"a"', "{x"),
    "csv": ({"target_fields": ["specs.a"]}, "a", '"x'),
    "bytes": ({}, "1kb", "x"),
    "urldecode": ({}, "a", "%z"),
    "sort": ({}, ["b", "a"], [1, "a"]),
}


@pytest.mark.parametrize("processor", PROCESSORS)
def test_what_a_processor_refuses_is_a_dead_letter(vhost, engine, processor):
    if engine.kind == "elasticsearch":
        pytest.skip("this build of Elasticsearch has no processor that needs a field")
    options, good, bad = PROCESSORS[processor]
    set_pipeline(engine, "default", {processor: {"field": "title", **options}})
    write_all(vhost, engine, document("bad", title=bad), document("good", title=good))
    assert list(engine.found()) == ["good"] and json.loads(vhost.get("products-1.dlq", 60).body)["id"] == "bad"


def test_a_tombstone_waits_for_a_final_pipeline_that_refuses_it(vhost, engine):
    if engine.kind == "elasticsearch":
        pytest.skip("this build of Elasticsearch has no processor that needs a field")
    set_pipeline(engine, "final", {"lowercase": {"field": "title"}})
    write_all(vhost, engine, document("a", title="A"), document("b", title=None), document("c"))
    assert [json.loads(message.body)["id"] for message in vhost.drain("products-1.dlq", 2)] == ["b", "c"]
    with publisher(vhost, "products-1") as publish, Program(vhost, f"http://{engine.address}/products-1") as program:
        publish(document("a", revision=6, deleted=True))
        program.await_log("documents wait", 2)
        set_pipeline(engine, "final", {"lowercase": {"field": "title", "if": "!ctx.deleted"}})
        await_until(lambda: unsettled(vhost, "products-1") == 0, interval=0.1)
    assert engine.found() == {} and vhost.count("products-1.dlq") == 0


def aliases(action, index):
    return "POST", "/_aliases", {"actions": [{action: {"index": index, "alias": "products-1"}}]}


def setting(name, value):
    return [("PUT", "/products-1-data/_settings", {name: given}) for given in (value, None)]


# The request that begins it, the one that ends it, and what the log says.
OUTAGES = {
    "a closed index": (("POST", "/products-1-data/_close"), ("POST", "/products-1-data/_open"), "index_closed"),
    "a missing alias": (aliases("remove", "products-1-data"), aliases("add", "products-1-data"), "require_alias"),
    "an alias of two": (aliases("add", "products-other"), aliases("remove", "products-other"), "no write index"),
    "a write block": (*setting("index.blocks.write", True), "FORBIDDEN"),
    "a missing pipeline": (*setting("index.default_pipeline", "missing"), "pipeline"),
    "a full disk": (*setting("index.blocks.read_only_allow_delete", True), "disk usage"),
}


@pytest.mark.parametrize("outage", OUTAGES)
def test_a_fault_of_the_index_makes_no_dead_letter(vhost, engine, outage):
    begin, end, reason = OUTAGES[outage]
    engine.call("PUT", "/products-other")
    engine.call(*begin)
    with publisher(vhost, "products-1") as publish:
        for id in "abc":
            publish(document(id))
    with Program(vhost, f"http://{engine.address}/products-1") as program:
        program.await_log(reason, 2)
        assert unsettled(vhost, "products-1") == 3
        engine.call(*end)
        await_until(lambda: unsettled(vhost, "products-1") == 0, interval=0.1)
    assert sorted(engine.found()) == ["a", "b", "c"] and vhost.count("products-1.dlq") == 0


def test_a_login_with_the_least_privilege(vhost, engine):
    """This build of Elasticsearch cannot store API keys, so only the stand-in accepts one."""
    if engine.kind == "opensearch":
        pytest.skip("this build of OpenSearch has no security plugin")
    password = "p@ss/w:rd%#"
    (engine.home / "config/roles.yml").write_text("indexer: {indices: [{names: [products-1], privileges: [index]}]}")
    processes.run_as(engine.user, ["bin/elasticsearch-users", "useradd", "indexer", "-p", password, "-r", "indexer"],
                     engine.home, engine.environment)
    with publisher(vhost, "products-1") as publish:
        publish(document("a"))
    for login, key in [("indexer:wrong@", ""), ("", "aWQ6d3Jvbmc=")]:
        with Program(vhost, f"http://{login}{engine.address}/products-1", SEARCH_API_KEY=key) as program:
            program.await_log("unexpected answer 401")
    assert engine.found() == {}
    with Program(vhost, f"http://indexer:{urllib.parse.quote(password, safe='')}@{engine.address}/products-1"):
        await_until(lambda: "a" in engine.found(), interval=0.1)
