"""The faults, and the steps that each can be placed at."""

import concurrent.futures
import contextlib
import signal
import struct
import threading
import time

import pika.frame
import pika.spec

from checks import await_until
from cluster import fetch
from sweep_steps import decoded, with_method

STALL = 1.4  # seconds: longer than a lease
HOLD = 0.3  # so long a step waits for a call, which in turn may be waiting for that step
PUBLISHES = ("probe", "publish")
BROKER_STEPS = (*PUBLISHES, "confirm", "returned", "open", "closed", "subscribe", "deliver", "ack")
# The broker has not taken a message whose publish gets one of these.
DIVERTING = ("misroute", "refuse", "close")


def _sql_message(kind, body):
    return kind + struct.pack(">I", len(body) + 4) + body


# Parse, Bind and Execute
FAILING_STATEMENT = (_sql_message(b"P", b"\0DO $$ BEGIN RAISE lock_not_available; END $$\0\0\0")
                     + _sql_message(b"B", bytes(8)) + _sql_message(b"E", bytes(5)))


def faults_at(label, is_plain, is_sending):
    """The names of the faults that fit a step."""
    kind = label.split(".")[0]
    faults = ["cut", "stall"]
    if is_sending or label in ("begin", "each", "copy", "held_write") or kind in BROKER_STEPS:
        faults += ["pause", "lock"]
    # These steps are written together with the call before them, where a signal has the same effect.
    if label != "flush" and not label.endswith(".commit"):
        faults += ["kill", "term", "freeze"] if is_plain else ["kill", "term"]  # a frozen worker may hold an LWLock
    faults += ["cancel", "release"] if is_sending else [] if is_plain else ["kill_handlers"]
    if kind in PUBLISHES:
        return [*faults, "late", "lag", *DIVERTING]
    if kind == "confirm":
        return [*faults, "nack", "abort"]
    if kind in BROKER_STEPS:
        return [*faults, "late"] if kind in ("ack", "subscribe") else faults
    return faults if label.endswith(".answer") else [*faults, "late", "error"]


class Faults:
    """Each fault is a method, which a proxy's thread calls.  It may return bytes that replace those of the step."""

    def __init__(self, run):
        self._run = run
        self._site = run.site
        self._threads = concurrent.futures.ThreadPoolExecutor(8)
        self._tasks = []
        self._lagging = {}  # by pipe and channel: the bytes that are kept back
        self._late = []  # the tasks that wait for late bytes to take effect
        self._arrival = threading.Event()
        self.arrived_late = set()  # the labels of such steps

    def are_over(self):
        return all(task.done() for task in self._tasks)

    def finish(self):
        self._arrival.set()
        for task in self._tasks:
            task.result()
        self._threads.shutdown()

    def forward(self, pipe, step, data):
        """What to pass on now, of any step."""
        if step.name == "basic.return":  # the relay knows its message by this key
            return with_method(data, routing_key="ok")
        if (pipe, step.channel) in self._lagging:
            self._lagging[pipe, step.channel] += data
            return b""
        return data

    def _soon(self, work):
        task = self._threads.submit(work)
        self._tasks.append(task)
        return task

    def _after_a_stall(self, work):
        self._soon(lambda: (time.sleep(STALL), work()))

    def hold(self, pipe, work, at_most=HOLD):
        """The step waits for `work`."""
        pipe.stall()
        task = self._soon(work)
        self._soon(lambda: (concurrent.futures.wait([task], at_most), pipe.resume()))

    def _call(self, pipe, query):
        self.hold(pipe, lambda: self._site.operator.sql(query))

    def _invite_overtaking(self):
        self._soon(self._run.add_followers)

    # -- the network ----------------------------------------------------------

    def cut(self, node, pipe, step):
        pipe.link.cut()

    def stall(self, node, pipe, step):
        pipe.stall()
        self._after_a_stall(pipe.resume)
        self._invite_overtaking()

    def late(self, node, pipe, step):
        """The connection ends for the relay, but its bytes arrive after a stall, or at the fault `arrive`."""
        def delay():
            self._arrival.wait(5 * STALL if self._run.plans("arrive") else STALL)
            self.arrived_late.add(step.label)

        pipe.link.abandon()
        self._late.append(self._soon(lambda: await_until(lambda: not pipe.link.alive, 60, "the late link has ended")))
        self.hold(pipe, delay, at_most=None)
        self._invite_overtaking()

    def arrive(self, node, pipe, step):
        def deliver():
            self._arrival.set()
            concurrent.futures.wait(self._late)
            self._run.cancel_what_was_sent()

        self.hold(pipe, deliver, STALL)

    # -- the broker -----------------------------------------------------------

    def lag(self, node, pipe, step):
        """The broker is slow on this channel.  It keeps no order between channels."""
        def catch_up():
            with pipe.link.proxy.command():
                pipe.inject_first(self._lagging.pop((pipe, step.channel), b""))

        self._lagging.setdefault((pipe, step.channel), b"")
        self._after_a_stall(catch_up)
        self._invite_overtaking()

    def misroute(self, node, pipe, step):
        """The broker returns the message."""
        return with_method(step.data, routing_key="nowhere")

    def refuse(self, node, pipe, step):
        """The broker nacks it, and no queue has it."""
        return with_method(step.data, routing_key="full")

    def close(self, node, pipe, step):
        """The broker closes the channel."""
        return with_method(step.data, exchange="missing")

    def nack(self, node, pipe, step):
        """One queue has the message, and another has refused it."""
        return pika.frame.Method(step.channel, pika.spec.Basic.Nack(decoded(step.data).method.delivery_tag)).marshal()

    def abort(self, node, pipe, step):
        """The broker has queued the message, and ends the connection with an error."""
        pipe.link.to_broker.swallow()
        pipe.inject_first(pipe.swallow)
        return pika.frame.Method(0, pika.spec.Connection.Close(541, "INTERNAL_ERROR", 0, 0)).marshal()

    # -- the database ---------------------------------------------------------

    def error(self, node, pipe, step):
        return FAILING_STATEMENT + step.data

    def lock(self, node, pipe, step):
        locked = threading.Event()

        def keep_locked():
            with contextlib.closing(self._site.db.cluster.connect(self._site.name, False)) as connection:
                fetch(connection, "LOCK acemq.outbox")
                locked.set()
                time.sleep(STALL)

        self._soon(keep_locked)
        self.hold(pipe, lambda: locked.wait(HOLD))

    # -- processes ------------------------------------------------------------

    def _terminate(self, pipe, backend_type):
        self._call(pipe, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
                         f" WHERE datname = current_database() AND backend_type = '{backend_type}'")

    def kill(self, node, pipe, step):
        """SIGKILL for the extension's worker would restart the server."""
        if node.process:
            self._run.signal(node.process, signal.SIGKILL)
        else:
            self._terminate(pipe, "acemq worker")

    def term(self, node, pipe, step):
        if node.process:
            self._run.signal(node.process, signal.SIGTERM)
        else:
            self._call(pipe, "SELECT acemq.worker_restart()")

    def kill_handlers(self, node, pipe, step):
        self._terminate(pipe, "acemq handler")

    def freeze(self, node, pipe, step):
        process = node.process.process
        process.send_signal(signal.SIGSTOP)
        self._after_a_stall(lambda: process.send_signal(signal.SIGCONT))
        self._invite_overtaking()

    # -- an operator ----------------------------------------------------------

    def pause(self, node, pipe, step):
        self._call(pipe, self._run.PAUSE)
        self._after_a_stall(lambda: self._site.operator.sql(self._run.RESUME))

    def cancel(self, node, pipe, step):
        self.hold(pipe, lambda: self._run.cancel(["a2", "a4", "b2", "s2", "u3"]))

    def release(self, node, pipe, step):
        self._call(pipe, "SELECT acemq.outbox_release_all()")
