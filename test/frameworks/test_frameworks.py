"""The recipes of docs/stacks/frameworks.md, as printed, against the real frameworks and in both directions."""

import re

import psycopg2
import pytest

import jvm
import pins
from checks import await_until
from consuming import WAIT, await_consumer, await_effects, call, consume
from manual import DOCS, code_block, code_blocks, edited
from other_side import HERE, apply

pytestmark = pytest.mark.long_only

PAGE = DOCS / "stacks/frameworks.md"


def recipe(heading):
    return code_blocks(PAGE, "sql", heading)


@pytest.fixture
def python():
    return pins.python().directory / "bin/python3"


@pytest.fixture
def quotes(db):
    """The manual's SQL responder, which knows only the price of tea."""
    responder = code_block("consumers/request-reply.md", "sql", "Answer requests")
    apply(db, edited(responder, "SELECT acemq.topology_wait();", ""))


def test_celery(db, programs, python):
    send, request, serve = recipe("Celery")
    apply(db, send, serve)
    with programs.serving(python, "-m", "celery", "--app=celery_tasks", "worker", "--pool=solo",
                          "--without-gossip", "--without-mingle", prints="adding 2 and 3"):
        if not db.is_plain:  # it has no request()
            assert db.sql(request) == [("SUCCESS", 9)]
    assert programs.run(python, "celery_tasks.py") == ["2", "3", "4", "ValueError('division by zero')"]
    await_consumer(db, "sql_tasks", answered=4, unkeyed=0)


def test_celery_refuses_a_queue_declared_with_the_defaults(db, programs, python):
    apply(db, "SELECT acemq.declare_queue('sql_tasks')")
    with pytest.raises(AssertionError, match=r"\(406\) PRECONDITION_FAILED - inequivalent arg"):
        programs.run(python, "celery_tasks.py")


def test_nestjs(db, programs, tmp_path):
    directory, environment = pins.npm()
    programs.environment.update(environment, NODE_PATH=str(directory / "node_modules"))
    send, request, serve = recipe("NestJS")
    apply(db, send, serve)
    with programs.serving("node", "nest.js", "serve", prints='placed {"id":1}'):
        if not db.is_plain:  # it has no request()
            assert db.value(request) == 3
    options = tmp_path / "options.js"
    options.write_text(f"module.exports = {{ {code_block(PAGE, 'js', 'NestJS')} }};")
    assert [line for line in programs.run("node", "nest.js", options) if "[Nest]" not in line] == [
        "25", "failed: division by zero"]
    await_consumer(db, "sql_events", acked=1)
    assert db.sql("TABLE nest_events") == [("user.created", {"name": "Zoë"})]


def test_symfony(db, programs):
    apply(db, *recipe("Symfony Messenger"))
    assert programs.run("php", "symfony.php") == ["App\\Order 7"]
    await_consumer(db, "from_php", acked=1, duplicates=1)
    assert db.sql("TABLE php_messages") == [("App\\Order", {"id": 8, "uuid": "u-1"})]


def test_mqtt(db, broker, programs, python):
    with programs.serving(python, "mqtt_lamp.py", str(broker.mqtt_port), prints="subscribed"):
        apply(db, "SELECT acemq.outbox_add('amq.topic', 'cmd.unsubscribed', '{}');", *recipe("MQTT"))
        programs.await_output('cmd/lamp {"on": true}')
        await_consumer(db, "sensors", acked=1)
    assert db.sql("TABLE measurements") == [("sensors.hall", {"celsius": 21})]


def test_faststream(db, programs, python, quotes):
    consume(db, queue="answers")
    apply(db, "SELECT acemq.declare_queue('double')")
    call(db, "outbox_add", "", "double", "21", reply_to="answers", correlation_id="question-1")
    with programs.serving(python, "faststream_service.py", prints="failed: unknown sku"):
        answer, = await_effects(db, 1)
    assert (answer["payload"], answer["correlation_id"]) == ({"n": 42}, "question-1")


def test_dramatiq(db, programs, python):
    apply(db, *recipe("Dramatiq"))
    with programs.serving(python, "dramatiq_tasks.py", prints="added 2 and 3"):
        consume(db, queue="sums", declare=False, idempotency_key="payload:message_id")
    assert await_effects(db, 1)[0]["payload"]["args"] == [5]
    await_consumer(db, "sums", acked=1, unkeyed=0)


@pytest.fixture
def spring(db):
    """The command that starts SpringAmqp.java, whose queues exist."""
    queue, = re.findall(r"`(QueueBuilder.*?)`", PAGE.read_text(encoding="utf-8"))
    source = edited((HERE / "SpringAmqp.java").read_text(), "PRINTED_QUEUE", queue)
    classes = jvm.compiled("amqp", source + code_block(PAGE, "java", "Spring AMQP"))
    apply(db, *recipe("Spring AMQP"), "SELECT acemq.declare_queue('shipping'), acemq.declare_queue('charge')")
    return [*jvm.java("amqp", classes), "com.shop.SpringAmqp"]


def test_spring_gets_the_answers_and_errors_of_a_sql_responder(db, programs, spring, quotes):
    assert [line for line in programs.run(*spring, "ask") if line.startswith(("gold", "tea"))] == [
        "gold failed: unknown sku", "tea: Price[cents=420]"]
    await_consumer(db, "quotes", acked=1, unkeyed=0)


def test_sql_gets_the_answers_and_errors_of_a_spring_listener(db, programs, spring):
    consume(db, queue="answers")
    for cents in 100, 101:
        call(db, "outbox_add", "", "charge", f'{{"cents": {cents}}}', reply_to="answers", correlation_id=str(cents))
    with programs.serving(*spring, prints="handled Order[id=7]"):
        answers = {answer["correlation_id"]: answer for answer in await_effects(db, 2)}
        assert answers["100"]["payload"] == {"cents": 100}
        assert "card declined" in answers["101"]["headers"]["acemq-error"]
        if db.is_plain:  # it has neither request() nor sagas
            return
        assert call(db, "request", "", "charge", '{"cents": 100}') == {"cents": 100}
        for request, error in ('{"cents": 101}', "card declined"), ('{"cents": "many"}', "Conversion"):
            with pytest.raises(psycopg2.Error, match=f"responder failed: .*{error}"):
                call(db, "request", "", "charge", request)
        call(db, "saga_define", "pay", '[{"name": "charge", "action": {"routing_key": "charge"}, "timeout": "1 h"}]')
        for cents, state in (100, "complete"), (101, "compensated"):
            run = call(db, "saga_start", "pay", f'{{"cents": {cents}}}')
            assert db.value("SELECT state FROM acemq.saga_wait(%s, '1 min')", (run,)) == state


@pytest.mark.extension_only("replay and resend")
def test_spring_keeps_a_dead_letter_that_is_sent_again_and_still_wrong(db, programs, spring):
    def await_dead_letter(payload, replays):
        query = "SELECT payload, headers ->> 'acemq-replay-count' FROM acemq.peek('shipping.dlq')"
        await_until(lambda: db.sql(query) == [(payload, replays)], WAIT, programs.log.read_text)
        await_until(lambda: db.vhost.count("shipping.dlq") == 1, WAIT, "peek has returned it")

    with programs.serving(*spring, prints="handled Order[id=7]"):
        call(db, "outbox_add", "", "shipping", '{"id": "eight"}', message_id="order-8")
        await_dead_letter({"id": "eight"}, None)
        assert db.value("SELECT moved FROM acemq.replay('shipping.dlq')") == 1
        await_dead_letter({"id": "eight"}, "1")
        assert call(db, "resend", "shipping.dlq", "order-8", '{"id": "VIII"}')
        await_dead_letter({"id": "VIII"}, "2")
        assert call(db, "resend", "shipping.dlq", "order-8", '{"id": 8}')
        programs.await_output("shipped Order[id=8]")


@pytest.mark.parametrize("as_printed", [True, False], ids=["with_the_setting", "without_it"])
def test_spring_cloud_stream_gives_results_their_own_ids_only_with_the_setting(db, programs, tmp_path, as_printed):
    if as_printed:
        (tmp_path / "application.properties").write_text(code_block(PAGE, "properties", "Spring Cloud Stream"))
    classes = jvm.compiled("stream", (HERE / "CloudStream.java").read_text())
    db.vhost.declare("q", "results")
    consume(db, declare=False)
    with programs.serving(*jvm.java("stream", classes, str(tmp_path)), "com.shop.CloudStream", prints="listening"):
        call(db, "outbox_add", "orders", "order.placed", '{"id": 7}')
        if as_printed:
            results = await_effects(db, 2)
            assert {result["payload"]["state"] for result in results} == {"paid", "shipped"}
            assert "order.placed" not in {result["type"] for result in results}
            await_consumer(db, acked=2, unkeyed=0)
        else:
            await_consumer(db, acked=1, duplicates=1)
