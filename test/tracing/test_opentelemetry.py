"""The export beside the OpenTelemetry SDK for Node.js, and against OTLP's protobuf definitions."""

import re
import subprocess
from pathlib import Path

import pytest

import pins
from consuming import WAIT, call, consume, publish_all

pytestmark = [pytest.mark.long_only, pytest.mark.timeout(600),
              pytest.mark.extension_only("the plain install exports no spans")]

HERE = Path(__file__).parent


@pytest.fixture(scope="module")
def node():
    """A function that runs a program of this folder."""
    npm = pins.npm()

    def run(program, stdin=b"", **environment):
        environment.update(npm.environment, NODE_PATH=str(npm.directory / "node_modules"))
        return subprocess.run(["node", HERE / program], input=stdin, env=environment, timeout=2 * WAIT).returncode

    return run


def test_the_spans_of_application_and_database_form_one_trace(db, collector, node):
    db.vhost.declare("billing", "changes")
    db.vhost.declare("invoices")
    db.sql("""CREATE TABLE orders (id int PRIMARY KEY);
              CREATE TRIGGER t AFTER INSERT ON orders FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('changes')""")
    consume(db, "PERFORM acemq.outbox_add('', 'invoices', m.payload);", "billing", declare=False)
    page = (HERE.parents[1] / "docs/operating/tracing.md").read_text("utf-8")
    (recipe,) = re.findall(r"^```js\n(.*?)^```", page, re.M | re.S)
    assert node("application.js", RECIPE=recipe, COLLECTOR=collector.url, **db.cluster.environment(db.name),
                BROKER_URL=db.vhost.url(password=db.vhost.broker.password)) == 0

    spans = collector.await_spans(5)
    assert len(spans) == 5 and len({span["traceId"] for span in spans}) == 1
    children = {span.get("parentSpanId"): span for span in spans}
    chain = [children[None]]
    while chain[-1]["spanId"] in children:
        chain.append(children[chain[-1]["spanId"]])
    assert [(span["name"], span["service"] == "acemq") for span in chain] == [
        ("POST /orders", False), ("changes publish", True), ("billing process", True), ("invoices publish", True),
        ("invoices process", False)]


def test_the_export_follows_the_protobuf_definitions(db, collector, node):
    context = {"traceparent": "00-" + "a" * 32 + "-" + "b" * 16 + "-01", "tracestate": "k=v"}
    consume(db, "RAISE 'no';", max_attempts=2, retry_delay="1 ms")
    consume(db, "RETURN '1';", "serve", "jsonb", mode="serve")
    db.vhost.declare("batch")
    publish_all(db, [(n, {"headers": context}) for n in range(2)], "batch")
    db.sql("CREATE FUNCTION handle_all(m acemq.message[]) RETURNS void LANGUAGE sql AS ''")
    call(db, "consumer_create", "batch", "batch", "handle_all")
    db.sql("SET acemq.traceparent = %(traceparent)s; SET acemq.tracestate = %(tracestate)s", context)
    db.sql("SELECT acemq.outbox_add('', 'q', '1'), acemq.outbox_add('', 'nowhere', '1')")
    db.sql("SELECT acemq.request('', 'serve', '1')")
    for name, count in (("q process", 2), ("nowhere publish", 1), ("serve request", 1), ("batch process", 1)):
        collector.await_spans(count, name=name)

    requests = b"\n".join(collector.bodies)
    assert node("check_otlp.js", requests) == 0
    for right, wrong in ((b'"traceState"', b'"tracestate"'), (b'"links"', b'"link"'), (b'"code":2', b'"code":"2"')):
        assert node("check_otlp.js", requests.replace(right, wrong)) != 0, "the check can fail"
