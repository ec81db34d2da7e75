"""Keeps an index of Elasticsearch or OpenSearch equal to a published view, with pika. Change NAME for your own view.

SEARCH_URL ends in an alias of the index, as in https://user:secret@localhost:9200/products-1, and the queue has that
name too. Instead of a user and a password, you can set SEARCH_API_KEY. AMQP_URL is the broker's address.
The file HEALTH_FILE grows old while the program is stuck.
"""

import base64
import contextlib
import itertools
import json
import logging
import os
import re
import signal
import ssl
import sys
import time
from collections import deque
from collections.abc import Callable, Iterator
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any, NamedTuple
from urllib.parse import quote, unquote, unquote_to_bytes, urlsplit

import pika
from pika.adapters.blocking_connection import BlockingChannel
from pika.exceptions import AMQPError
from pika.spec import Basic, BasicProperties

NAME, VERSION = "product", 1
BATCH_MESSAGES = 500
PREFETCH = 3 * BATCH_MESSAGES  # one batch in the engine, one ready, and one on its way
BATCH_BYTES = 5_000_000
RETRY_SECONDS = 1
TIMEOUT_SECONDS = 40  # pika sends no heartbeat during a request, so keep this below the broker's 60 s

# The status does not tell a fault of the document from one of the engine. So an error that is not listed here waits.
HAS_HIGHER_REVISION = "version_conflict_engine_exception"
MAPPING_REFUSES = re.compile(r"(document_parsing|mapper_parsing|strict_dynamic_mapping)_exception"
                             r"|illegal_argument_exception: (mapper \[|can't merge|Limit of|Document contains"
                             r"|startOffset)")
PIPELINE_REFUSES = re.compile(
    r"(fail_processor|script|class_cast)_exception|find_match|parse_exception: failed to parse"
    r"|illegal_argument_exception: ((source )?field \[|[Uu]nable to |cannot (add|resolve|set) |Provided Grok|URLDecoder"
    r"|Unmatched quote|Illegal character|com\.fasterxml|.* is (out of bounds|not a boolean|not a valid ip|not an IP))")
# Other processors and versions use other words, but a wrong set-up of the index raises the same types of error.
# So such a document waits until the engine has taken another one, unless the words are known to mean the set-up.
PIPELINE_MAY_REFUSE = re.compile(r"(illegal_argument|number_format|\w*parse)_exception")
SET_UP_IS_WRONG = re.compile(r"illegal_argument_exception: (no write index|[Pp]ipeline |Model not ready)")

logger = logging.getLogger("search")
# Integers stay text, because Python refuses those of more than 4,300 digits.
parse = json.JSONDecoder(parse_int=str).decode


class Write(NamedTuple):
    tag: int  # of the delivery
    id: str
    lines: bytes  # of the bulk request
    is_tombstone: bool
    received_at: float
    suspect_since: int | None = None  # Consumer.documents_taken before a pipeline may first have refused it


class Result(NamedTuple):
    status: int
    error: str


def prepare(tag: int, headers: dict[str, Any], body: bytes) -> Write:
    """A deletion is stored like a change, because the engine forgets the revision of a document that it deletes."""
    kind, version = headers.get("x-acemq-type"), headers.get("x-acemq-version")
    if kind not in (f"{NAME}.changed", f"{NAME}.deleted") or version != VERSION:
        raise ValueError(f"unknown message: {kind!r}, version {version!r}")
    match parse(body.decode()):
        case {"id": str(key), "revision": str(revision), "deleted": bool(deleted)}:
            # For one such id or revision, the engine would refuse the whole request.
            if not 0 < len(key.encode()) <= 512:
                raise ValueError(f"the id must have 1 to 512 bytes: {key[:1000]!r}")
            if not 0 <= int(revision) < 2**63:
                raise ValueError(f"the revision of {key!r} is out of range")
            # With external_gte a repeat is written again, so that its success vouches for the replicas too.
            target = {"_id": key, "version": int(revision), "version_type": "external_gte"}
            # A tombstone lacks the fields that an ingest pipeline expects.
            action = json.dumps({"index": target | {"pipeline": "_none"} if deleted else target})
            # Valid JSON has line ends only between its tokens. Encoding it anew would round long numbers.
            return Write(tag, key, b"%b\n%b\n" % (action.encode(), body.replace(b"\n", b" ")), deleted, time.time())
    raise ValueError('the body needs "id", "revision" and "deleted"')


def describe(error: dict[str, Any]) -> str:
    """A reason can quote a whole value, so each is cut short."""
    text = f"{error['type']}: {error.get('reason')!s:.500}"
    return f"{text}; {describe(error['caused_by'])}" if "caused_by" in error else text


def is_bad_data(write: Write, result: Result) -> bool:
    """No write can skip a final pipeline. If that refuses a tombstone, it is the pipeline that needs correcting."""
    return bool(result.status == 413 or MAPPING_REFUSES.match(result.error)
                or (PIPELINE_REFUSES.match(result.error) and not write.is_tombstone))


def may_be_bad_data(write: Write, result: Result) -> bool:
    return bool(PIPELINE_MAY_REFUSE.match(result.error) and not SET_UP_IS_WRONG.match(result.error)
                and not write.is_tombstone)


def is_done(result: Result) -> bool:
    return result.status in (200, 201) or result.error.startswith(HAS_HIGHER_REVISION)


class Index:
    """Raises ValueError for a wrong setting, without quoting it."""

    def __init__(self, address: str, api_key: str):
        try:
            url = urlsplit(address.strip())
            if url.scheme not in ("http", "https") or not url.hostname or "@" in url.path or url.query or url.fragment:
                raise ValueError
            self.connection = (
                HTTPSConnection(url.hostname, url.port or 443, timeout=TIMEOUT_SECONDS,
                                context=ssl.create_default_context())
                if url.scheme == "https" else HTTPConnection(url.hostname, url.port or 80, timeout=TIMEOUT_SECONDS))
        except (ValueError, HTTPException):
            raise ValueError("SEARCH_URL must be http[s]://[USER:PASSWORD@]HOST[:PORT]/ALIAS,"
                             " with a percent-encoded password") from None
        path = quote(url.path.rstrip("/"), safe="/%")
        self.alias = unquote(path.rpartition("/")[2])
        if not self.alias:
            raise ValueError("SEARCH_URL must end in the alias of the index, as in /products-1")
        # Without require_alias, the engine would create a missing index, with a mapping that it guesses.
        self.target = f"{path}/_bulk?require_alias=true&filter_path=error,items.*.status,items.*.error"
        self.headers = {"Content-Type": "application/x-ndjson"}
        self.secret = api_key.strip().removeprefix("ApiKey ")
        if self.secret:
            if url.username:
                raise ValueError("set either SEARCH_API_KEY or a user in SEARCH_URL, not both")
            if not re.fullmatch(r"[A-Za-z0-9+/_-]+=*", self.secret):
                raise ValueError('SEARCH_API_KEY must be the key\'s "encoded" form, which is one word of Base64')
            self.headers["Authorization"] = f"ApiKey {self.secret}"
        elif url.username:
            self.secret = base64.b64encode(unquote_to_bytes(f"{url.username}:{url.password or ''}")).decode()
            self.headers["Authorization"] = f"Basic {self.secret}"

    def post(self, writes: list[Write], meanwhile: Callable[[], None]) -> list[Result]:
        """Return a result for each write. A redirect is not followed, because it could lead the login elsewhere."""
        try:
            if not self.connection.sock:
                self.connection.connect()
            # A server may refuse a large request and hang up before it has read all of it.
            with contextlib.suppress(ConnectionError, ssl.SSLEOFError):
                self.connection.request("POST", self.target, b"".join(write.lines for write in writes), self.headers)
            meanwhile()
            answer = self.connection.getresponse()
            text = answer.read().decode(errors="replace")
        except (OSError, HTTPException) as error:
            self.connection.close()
            return [Result(0, f"no answer: {error!r}")] * len(writes)
        with contextlib.suppress(ValueError, LookupError, TypeError):  # not the answer of an engine
            items = [item["index"] for item in json.loads(text)["items"]]
            if answer.status == 200 and len(items) == len(writes):
                return [Result(item["status"], describe(item["error"]) if "error" in item else "") for item in items]
        self.connection.close()
        if answer.status == 413:
            return [Result(413, "the request is too large")] * len(writes)
        text = answer.getheader("Location") or text
        if self.secret:  # a proxy's error page may quote the request
            text = text.replace(self.secret, "...")
        return [Result(0, f"unexpected answer {answer.status}: {text[:500]}")] * len(writes)


class Backlog:
    """Writes that are yet to be sent, and how many of them the next request may have."""

    def __init__(self) -> None:
        self.writes: deque[Write] = deque()
        self.batch_size = BATCH_MESSAGES

    def next_batch(self) -> list[Write]:
        batch = [self.writes.popleft()]
        size = len(batch[0].lines)
        while self.writes and len(batch) < self.batch_size and (
                size := size + len(self.writes[0].lines)) <= BATCH_BYTES:
            batch.append(self.writes.popleft())
        return batch

    def resize(self, batch: list[Write], was_too_much: bool) -> None:
        """Halving finds a size that the engine takes, and in the end the one document that it does not."""
        size = len(batch) // 2 if was_too_much else 2 * self.batch_size
        self.batch_size = min(max(size, 1), BATCH_MESSAGES)


class Consumer:
    """Writes that have failed wait apart, so that fresh ones never wait for their next attempt."""

    def __init__(self, index: Index, health_file: str):
        self.index = index
        self.health_file = health_file
        self.fresh, self.failed = Backlog(), Backlog()
        self.retry_at = 0.0  # by time.monotonic()
        self.documents_taken = 0  # without tombstones, which skip the pipeline
        self.stopping = False

    def run(self, parameters: pika.URLParameters) -> None:
        for number in signal.SIGTERM, signal.SIGINT:
            signal.signal(number, self.stop)
        with pika.BlockingConnection(parameters) as broker:
            channel = broker.channel()
            channel.basic_qos(prefetch_count=PREFETCH)
            channel.basic_consume(self.index.alias, self.receive)
            logger.info("reading the queue %s", self.index.alias)
            while not self.stopping:
                if not (channel.is_open and channel.consumer_tags):  # pika raises nothing then
                    sys.exit("the subscription has ended")
                self.report_health()
                pause = self.retry_at - time.monotonic() if self.failed.writes else 1
                if pause <= 0:
                    self.send(channel, self.failed)
                if self.fresh.writes:
                    self.send(channel, self.fresh)
                elif pause > 0:
                    broker.process_data_events(time_limit=min(pause, 1))
                    self.take_arrivals(broker)
                    if not self.fresh.writes:
                        self.index.connection.close()  # before a proxy drops it as idle
            channel.queue_declare(self.index.alias, passive=True)  # its reply follows the last acknowledgement

    def stop(self, *_: object) -> None:
        self.stopping = True

    def waiting(self) -> Iterator[Write]:
        return itertools.chain(self.fresh.writes, self.failed.writes)

    def report_health(self) -> None:
        """Give the file the time of the oldest message that waits. It also grows old if this loop hangs or ends."""
        if self.health_file:
            oldest = min((write.received_at for write in self.waiting()), default=time.time())
            try:
                with open(self.health_file, "a"):
                    os.utime(self.health_file, (oldest, oldest))
            except OSError as error:
                sys.exit(f"could not write HEALTH_FILE: {error}")

    def take_arrivals(self, broker: pika.BlockingConnection) -> None:
        known = -1
        while known < len(self.fresh.writes):
            known = len(self.fresh.writes)
            broker.process_data_events(time_limit=0)

    def receive(self, channel: BlockingChannel, method: Basic.Deliver, message: BasicProperties, body: bytes) -> None:
        try:
            self.fresh.writes.append(prepare(method.delivery_tag, message.headers or {}, body))
        except (ValueError, RecursionError) as error:
            logger.error("rejected message %r: %s", message.message_id, error)
            channel.basic_reject(method.delivery_tag, requeue=False)

    def send(self, channel: BlockingChannel, backlog: Backlog) -> None:
        """Keep what may succeed later. A requeue would count toward the queue's delivery limit."""
        batch = backlog.next_batch()
        results = self.index.post(batch, meanwhile=lambda: self.take_arrivals(channel.connection))
        if len(batch) > 1 and all(result.status == 413 for result in results):
            backlog.writes.extend(batch)
            backlog.resize(batch, was_too_much=True)
            return
        kept, problem = self.settle(channel, list(zip(batch, results)))
        # A request that fails as a whole may do so for one document, which the retries then single out.
        backlog.resize(batch, backlog is self.failed and all(result.status in (0, 429) for result in results))
        if kept and (backlog is self.failed or not self.failed.writes):
            self.retry_at = time.monotonic() + RETRY_SECONDS
        self.failed.writes.extend(kept)
        self.acknowledge(channel, [write.tag for write, result in zip(batch, results) if is_done(result)])
        if kept:
            logger.warning("%d documents wait: %r", len(self.failed.writes), problem)
            self.take_arrivals(channel.connection)  # this also sends a heartbeat, if no connection could be made

    def settle(self, channel: BlockingChannel, outcomes: list[tuple[Write, Result]]) -> tuple[list[Write], str]:
        """Reject the bad documents. Return those that must wait, and the reason of the last one."""
        kept, problem = [], ""
        taken_before = self.documents_taken
        self.documents_taken += sum(is_done(result) and not write.is_tombstone for write, result in outcomes)
        for write, result in outcomes:
            if is_done(result):
                continue
            since = None
            if may_be_bad_data(write, result):
                since = taken_before if write.suspect_since is None else write.suspect_since
            if is_bad_data(write, result) or (since is not None and self.documents_taken > since):
                logger.error("rejected document %r: %r", write.id, result.error)
                channel.basic_reject(write.tag, requeue=False)
            else:
                kept.append(write._replace(suspect_since=since))
                problem = result.error or f"status {result.status}"
        return kept, problem

    def acknowledge(self, channel: BlockingChannel, tags: list[int]) -> None:
        """One acknowledgement covers all earlier deliveries, if none of them is waiting."""
        last = max(tags, default=0)
        if tags and all(write.tag > last for write in self.waiting()):
            channel.basic_ack(last, multiple=True)
        else:
            for tag in tags:
                channel.basic_ack(tag)


def main() -> None:
    logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
    logger.setLevel(logging.INFO)
    try:
        index = Index(os.environ.get("SEARCH_URL", ""), os.environ.get("SEARCH_API_KEY", ""))
    except ValueError as error:
        sys.exit(str(error))
    try:
        address = os.environ["AMQP_URL"].strip()
        if not re.fullmatch(r"amqps?://([^/?#:]*:[^/?#]*@)?[^/?#@]+([/?][^@#]*)?", address):
            raise ValueError
        parameters = pika.URLParameters(address)
    except (KeyError, ValueError, TypeError):  # their texts can quote the password
        sys.exit("AMQP_URL must be amqp[s]://USER:PASSWORD@HOST[:PORT][/VHOST], with a percent-encoded password")
    try:
        Consumer(index, os.environ.get("HEALTH_FILE", "")).run(parameters)
    except (AMQPError, OSError) as error:
        sys.exit(f"could not read the queue {index.alias}: {error!r}")


if __name__ == "__main__":
    main()
