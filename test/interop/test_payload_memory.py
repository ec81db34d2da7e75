"""Bodies that need more memory than a process may have."""

import gzip
import resource

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, calls, consume, publish, publish_all
from receiving import own_server

MB = 1024 * 1024


@pytest.fixture
def capped(install, broker):
    """A database whose new processes have 250 MB more address space than the postmaster."""
    with own_server(broker) as db:
        if db.cluster.sanitized:
            pytest.skip("AddressSanitizer reserves its address space in advance")
        with open(f"/proc/{db.cluster.pid}/statm") as statm:
            limit = int(statm.read().split()[0]) * resource.getpagesize() + 250 * MB
        db.cluster.sql("COPY (SELECT WHERE false) TO PROGRAM %s", (f"prlimit --pid {db.cluster.pid} --as={limit}",))
        db.restart_worker(WAIT)
        yield db


def parked(db, queue):
    """Where there is peek(), it reads the message in a new session, which has the limit."""
    if db.is_plain:
        message = db.vhost.get(queue, WAIT)
        return [(len(message.body), None, message.headers["x-acemq-error"])]
    await_until(lambda: db.vhost.count(queue) > 0, WAIT, "the message is parked")
    return db.cluster.sql("SELECT length(body), payload, error FROM acemq.peek(%s)", (queue,), dbname=db.name)


@pytest.mark.long_only
@pytest.mark.parametrize("queue, content_type, ordered_by", [
    ("labelled", "application/json", "none"), ("ordered", None, "payload:k"), ("generic", "text/plain", "none")])
def test_json_that_exhausts_the_memory_is_parked_once(capped, queue, content_type, ordered_by):
    consume(capped, queue=queue, on_error="dead_letter", ordered_by=ordered_by, dead_letters="queue")
    mark = capped.cluster.log_mark()
    body = b"[" + b'{"a":1,"b":2},' * (15 * MB // 14 - 1) + b"0]"
    publish_all(capped, [(body, {"content_type": content_type}), ({}, {})], queue)
    await_consumer(capped, queue, parked=1, acked=1)
    ((size, payload, error),) = parked(capped, f"{queue}.parked")
    assert (size, payload, calls(capped)) == (len(body), None, 1)
    detail = ": Failed on request" if capped.is_plain else f" while parsing a body of {len(body)} bytes"
    assert error.startswith("could not be decoded: out of memory" + detail)
    assert "exited with" not in capped.cluster.log_since(mark)


@pytest.mark.long_only
def test_a_body_that_expands_to_a_gigabyte_is_parked(capped):
    consume(capped, dead_letters="queue")
    bomb = gzip.compress(b" " * 32 * MB) * 32
    publish(capped, bomb, content_type="application/json", content_encoding="gzip")
    assert parked(capped, "q.parked") == [
        (len(bomb), None, "could not be decoded: the compressed body expands beyond acemq.max_body_size (15360 kB)")]
