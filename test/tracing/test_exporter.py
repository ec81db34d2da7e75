"""The exporter against collectors that fail, and its settings."""

import os
import socket
import ssl
import subprocess
import time

import psycopg2
import pytest

from checks import await_until, timing_sensitive
from consuming import WAIT, role
from otlp import Collector, exporting

pytestmark = pytest.mark.extension_only("the plain install exports no spans")

PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"


@pytest.fixture(autouse=True)
def queue(db):
    db.vhost.declare("q")


def send(db, count=1):
    """Each message makes one span."""
    db.sql(f"SET LOCAL acemq.traceparent = '{PARENT}';"
           " SELECT acemq.outbox_add('', 'q', '1', repeat('t', 1000)) FROM generate_series(1, %s)", (count,))


def counted(db):
    """Exported and dropped spans since the server's start."""
    return [db.value("SELECT value FROM acemq.metrics WHERE name = %s", (f"acemq.spans.{name}.total",))
            for name in ("exported", "dropped")]


def await_counted(db, before, exported, dropped):
    await_until(lambda: counted(db) == [before[0] + exported, before[1] + dropped], WAIT,
                lambda: f"{counted(db)} is {before} and {exported}, {dropped}")


def doctor(db):
    return db.sql("SELECT ok, detail FROM acemq.doctor() WHERE \"check\" = 'span export'")


def await_problem(db, text):
    await_until(lambda: any(not ok and text in detail for ok, detail in doctor(db)), WAIT, lambda: f"{doctor(db)}", 0.1)


@pytest.mark.long_only
def test_without_an_endpoint_there_is_no_process_and_no_change(db):
    send(db)
    assert db.vhost.get("q", WAIT).headers["traceparent"] == PARENT
    assert not db.cluster.backends("acemq exporter") and not doctor(db)


@pytest.mark.long_only
def test_a_collector_that_hangs_delays_nothing(db, collector):
    before = counted(db)
    collector.answering.clear()
    send(db)
    await_until(lambda: collector.requests, WAIT)
    send(db, 4000)  # more than the buffer holds
    await_until(lambda: db.vhost.count("q") == 4001, WAIT)
    await_problem(db, "dropped")
    collector.answering.set()
    await_until(lambda: sum(counted(db)) == sum(before) + 4001, WAIT, "each span is exported or dropped")
    assert len({span["spanId"] for span in collector.spans()}) == counted(db)[0] - before[0] > 1000

    collector.answering.clear()
    requests = len(collector.requests)
    send(db)
    await_until(lambda: len(collector.requests) > requests, WAIT)
    began = time.monotonic()
    db.cluster.sql("CREATE DATABASE dropped_meanwhile")
    db.cluster.sql("DROP DATABASE dropped_meanwhile")
    db.cluster.stop()
    timing_sensitive(time.monotonic() - began, 7)  # the request's own timeout is 10 s


@pytest.mark.long_only
def test_answers_of_the_collector(db, collector):
    before = counted(db)
    collector.answers += [(503, {"Retry-After": "2"}, b""), (429, {}, b"")]
    began = time.monotonic()
    send(db)
    await_problem(db, "HTTP status")
    await_counted(db, before, 1, 0)
    assert len(collector.requests) == 3 and time.monotonic() - began > 2 and doctor(db)[0][0]

    collector.answers += [(400, {}, b"x" * 100_000), (200, {}, b'{"partialSuccess": {"rejectedSpans": "1"}}')]
    send(db)
    await_counted(db, before, 1, 1)
    await_problem(db, "HTTP status 400")
    send(db)
    await_counted(db, before, 1, 2)
    assert len(collector.requests) == 5

    send(db)
    await_counted(db, before, 2, 2)
    hint = "SELECT hint FROM acemq.doctor() WHERE \"check\" = 'span export'"
    await_until(lambda: "was down or refused spans" in db.value(hint), WAIT)


def test_spans_wait_for_a_corrected_endpoint_and_a_new_exporter(db):
    with socket.socket() as unused, Collector() as collector:
        unused.bind(("127.0.0.1", 0))
        with exporting(db.cluster, f"http://127.0.0.1:{unused.getsockname()[1]}"):
            send(db)
            await_problem(db, "connect")
            db.cluster.configure(acemq__otlp_endpoint=collector.url + "/otlp/v1/traces/")
            send(db)
            collector.await_spans(1)
            assert collector.requests[0][0] == "/otlp/v1/traces"

            (exporter,) = db.cluster.backends("acemq exporter")
            db.sql("SELECT pg_terminate_backend(%s, 60000)", (exporter,))
            spans = len(collector.spans())
            send(db)
            collector.await_spans(spans + 1)


def test_the_headers_file(db):
    mark = db.cluster.log_mark()
    path = db.cluster.secret_file("otlp-headers", "\ufeff# a note\r\nAuthorization: Bearer s3cret\r\n\r\nX-Team: a")
    with Collector() as collector, exporting(db.cluster, collector.url, acemq__otlp_headers_file=path):
        send(db)
        collector.await_spans(1)
        target, headers = collector.requests[0]
        assert (target, headers["Content-Type"]) == ("/v1/traces", "application/json")
        assert (headers["Authorization"], headers["X-Team"]) == ("Bearer s3cret", "a")

        for damage, problem in ((lambda: db.cluster.secret_file("otlp-headers", "\napi-key=s3cret"), "line 2 of"),
                                (lambda: os.chmod(path, 0o644), "others cannot read"),
                                (lambda: os.unlink(path), "could not read")):
            damage()
            send(db)
            await_problem(db, problem)
            assert "s3cret" not in str(doctor(db)) + db.cluster.log_since(mark)
        assert len(collector.requests) == 1


def test_an_untrusted_certificate_is_refused(db, tmp_path):
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=127.0.0.1", "-keyout", "key", "-out", "cert"],
                   cwd=tmp_path, check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "cert", tmp_path / "key")
    with Collector(tls=tls) as collector, exporting(db.cluster, collector.url):
        send(db)
        await_problem(db, "certificate")
        assert not collector.requests


def test_the_settings_are_checked(db):
    for url in ("127.0.0.1:4318", "http://", "grpc://127.0.0.1", "http://me:s3cret@127.0.0.1", "http://127.0.0.1 ",
                "http://127.0.0.1:37719x", "http://127.0.0.1:99999", "http://127.0.0.1:0/", "http://[::1]:x"):
        with pytest.raises(psycopg2.errors.InvalidParameterValue) as refused:
            db.cluster.configure(acemq__otlp_endpoint=url)
        assert "s3cret" not in str(refused.value)
    with role(db, "admin") as name:
        for statement in ("SHOW acemq.otlp_endpoint", "SET acemq.otlp_service_name = x"):
            with pytest.raises(psycopg2.errors.InsufficientPrivilege):
                db.sql(f"SET LOCAL ROLE {name}; {statement}")
