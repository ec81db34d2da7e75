"""Proxies that cut the traffic to the broker and to the database into steps, and name them.

    probe.a1, publish.a1       message a1 is published, on a probe channel or on the main one
    confirm.a1, returned.a1    the broker answers
    deliver.a1, ack.a1         a consumer gets it, and acknowledges it
    open, closed, subscribe    a channel is opened, the broker closes one, a consumer starts
    claim, claim.commit, claim.answer
                               a call of acemq-relay, its COMMIT and the end of its answer; also for the other CALLS
"""

import collections
import os
import re
import socket
import struct

import pika.frame

import processes
from proxy import FrameReader, Proxy

MAIN_CHANNEL = 1
PRESENCE_CHANNEL = 15  # of relay_presence.c, which carries no message
CALLS = re.compile(rb"_relay_(claim|report|heartbeat)\("
                   rb"|_consume_(begin|each|examine|copy|held_read|held_write|flush|version)")
WITH_CONTENT = {"basic.publish": "publish", "basic.return": "returned", "basic.deliver": "deliver"}

# Like a Frame, whose `name` is that of the first frame in `data`.  `label` is None if the step gets no faults.
Step = collections.namedtuple("Step", "name channel data label")


def decoded(data):
    """The first frame, as pika has it."""
    return pika.frame.decode_frame(data)[1]


def with_method(data, **changes):
    """These frames with other fields in the first."""
    size, frame = pika.frame.decode_frame(data)
    vars(frame.method).update(changes)
    return frame.marshal() + data[size:]


class BrokerSteps:
    """One direction.  A message is one step, and an acknowledgement of several is split into one for each."""

    def __init__(self, outward, sent, received):
        self._frames = FrameReader(protocol_header=outward)
        self._outward = outward
        # By channel: the id of the message with each delivery tag, or None once it is settled.
        self._sent, self._received = sent, received
        self._content = collections.defaultdict(list)

    def feed(self, data):
        for frame in self._frames.feed(data):
            if frame.name in (*WITH_CONTENT, "header", "body"):
                yield from self._collect(frame)
            elif frame.name in ("basic.ack", "basic.nack", "basic.reject"):
                yield from self._settle(frame)
            else:
                yield Step(*frame, self._label(frame))

    def _label(self, frame):
        if frame.name in ("channel.open", "channel.open-ok"):
            self._sent[frame.channel] = []
        if frame.channel == PRESENCE_CHANNEL:
            return None
        if self._outward:
            return {"channel.open": "open", "basic.consume": "subscribe"}.get(frame.name)
        return {"channel.close": "closed"}.get(frame.name)

    def _collect(self, frame):
        """Each body of a scenario fits into one frame."""
        self._content[frame.channel].append(frame)
        if frame.name != "body":
            return
        method, header, body = self._content.pop(frame.channel)
        message, kind = decoded(header.data).properties.message_id, WITH_CONTENT[method.name]
        if kind != "returned":
            self._sent[frame.channel].append(message)
        if kind == "publish" and frame.channel != MAIN_CHANNEL:
            kind = "probe"
        yield Step(method.name, frame.channel, method.data + header.data + body.data, f"{kind}.{message}")

    def _settle(self, frame):
        method, messages = decoded(frame.data).method, self._received[frame.channel]
        first = 1 if getattr(method, "multiple", False) else method.delivery_tag
        tags = [tag for tag, message in enumerate(messages, 1) if message and first <= tag <= method.delivery_tag]
        if frame.name != "basic.ack" or not tags:
            yield Step(*frame, None)
        for tag in tags:
            if frame.name == "basic.ack":
                yield Step(frame.name, frame.channel, with_method(frame.data, delivery_tag=tag, multiple=False),
                           f"{'ack' if self._outward else 'confirm'}.{messages[tag - 1]}")
            messages[tag - 1] = None


class BrokerProxy(Proxy):
    def readers(self):
        published, delivered = collections.defaultdict(list), collections.defaultdict(list)
        return BrokerSteps(True, published, delivered), BrokerSteps(False, delivered, published)


class DatabaseSteps:
    """One direction of PostgreSQL's protocol.  A step takes the unnamed messages that follow it along."""

    def __init__(self, outward, awaited):
        self._outward = outward
        self._awaited = awaited  # the last call before each Sync that has not been answered
        self._bytes = b""
        self._has_type = not outward  # the startup message has none
        self._statements = {}
        self._call = None

    def feed(self, data):
        self._bytes += data
        label, passed = None, b""
        for kind, body, whole in self._messages():
            if found := self._request(kind, body) if self._outward else self._answer(kind):
                if passed:
                    yield Step("", 0, passed, label)
                label, passed = found, b""
            passed += whole
        if passed:
            yield Step("", 0, passed, label)

    def _messages(self):
        while len(self._bytes) >= (start := self._has_type + 4):
            end = self._has_type + struct.unpack_from(">I", self._bytes, self._has_type)[0]
            if len(self._bytes) < end:
                return
            whole, self._bytes = self._bytes[:end], self._bytes[end:]
            yield whole[:self._has_type], whole[start:], whole
            self._has_type = True

    def _request(self, kind, body):
        if kind == b"P":  # Parse
            name, text, _ = body.split(b"\0", 2)
            self._statements[name] = text
        elif kind in (b"S", b"Q"):  # Sync, Query
            self._awaited.append(self._call)
            self._call = None
        elif kind == b"B":  # Bind
            text = self._statements.get(body.split(b"\0", 2)[1], b"")
            if found := CALLS.search(text):
                self._call = found[found.lastindex].decode()
                return self._call
            if text.startswith(b"COMMIT") and self._call:
                return f"{self._call}.commit"
        return None

    def _answer(self, kind):
        call = kind == b"Z" and self._awaited and self._awaited.popleft()  # ReadyForQuery
        return f"{call}.answer" if call else None


class DatabaseProxy(Proxy):
    """Clients connect to the socket directory `sockets`.  The server takes the broker's place in a Link."""

    def __init__(self, cluster):
        super().__init__(cluster.port)
        self._cluster = cluster
        self._name = f".s.PGSQL.{cluster.port}"
        self.sockets = processes.new_dir("steps", mode=0o700)

    def readers(self):
        awaited = collections.deque()
        return DatabaseSteps(True, awaited), DatabaseSteps(False, awaited)

    def listener(self):
        return socket.create_server(os.path.join(self.sockets, self._name), family=socket.AF_UNIX)

    def dial(self, worker):
        return socket.socket(socket.AF_UNIX), os.path.join(self._cluster.sockets, self._name)
