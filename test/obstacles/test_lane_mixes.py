"""A lane or destination that is failing, held or slow does not delay a healthy one, however long its backlog is (G6).

The delay is counted in publishes on the wire, so the machine's speed does not matter.
"""

import collections
import contextlib
import itertools
import json

import pytest

import proxy
from checks import await_empty_outbox, await_until
from lane_mixes import SHARED, Pile, broken, generate
from managed import Relay

WINDOW = 64
MOST_PUBLISHES = 4 * WINDOW  # for which a healthy message may wait


class Wire:
    """The bodies that are published, each with its connection."""

    def __init__(self, monkeypatch, relays):
        self.published = []
        self.places = {}
        self.handovers = []  # where a relay has hung up, and left its messages to the other one
        note = proxy.Link.note

        def record(link, pipe, frame):
            note(link, pipe, frame)
            if (pipe.direction, frame.name) == ("to_broker", "body"):
                self.published.append(link)
                self.places.setdefault(json.loads(frame.data[7:-1]), len(self.published) - 1)
            elif (link.who, frame.name) == ("relay", "connection.close") and relays > 1:
                self.handovers.append(len(self.published))

        monkeypatch.setattr(proxy.Link, "note", record)

    def waited_for(self, body, since):
        """What another relay publishes meanwhile does not delay it."""
        await_until(lambda: body in self.places, 30, f"{body} is published")
        place = self.places[body]
        since = max([since, *(handover for handover in self.handovers if handover <= place)])
        return self.published[since:place].count(self.published[place])


def healthy(key, n, due_at="NULL"):
    """Its body, and the statement that adds it."""
    body = f"live {key} {n}"
    return body, (f"SELECT acemq.outbox_add('{SHARED}', 'live', '{json.dumps(body)}',"
                  f" ordering_key => nullif('{key}', ''), not_before => {due_at});")


def check_queue(vhost, queue, count, keeps_order):
    """A lost connection repeats messages, so the first arrival counts."""
    lanes = collections.defaultdict(list)
    for body in dict.fromkeys(json.loads(message.body) for message in vhost.drain(queue)):
        _, key, n = body.split(" ")
        lanes[key].append(int(n))
    assert sorted(sum(lanes.values(), [])) == list(range(1, count + 1)), queue
    assert not keeps_order or all(numbers == sorted(numbers) for numbers in lanes.values()), queue


def start(site, relays, stack):
    site.start(max_in_flight=str(WINDOW), confirm_timeout="5min", scheduler="off", max_attempts="1000",
               retry_delay_max="2s")
    for _ in range(relays - 1):
        stack.enter_context(Relay(site, site.vhost, "--poll-interval=20ms", **site.relay.environment))


def cases():
    for seed in range(16):
        for install, relays in ("extension", 1), ("plain", 1), ("plain", 2):
            in_gate = (seed, install, relays) in [(0, "extension", 1), (0, "plain", 1), (1, "plain", 2)]
            yield pytest.param(install, relays, seed, marks=[] if in_gate else [pytest.mark.long_only])


@pytest.mark.long_only
@pytest.mark.parametrize("install, relays, seed", list(cases()), indirect=["install"])
@pytest.mark.sampled
def test_healthy_messages_pass_any_backlog(site, relays, seed, monkeypatch):
    piles = generate(seed, 8 * WINDOW)
    print(*piles, sep="\n")
    wire, numbers, waits = Wire(monkeypatch, relays), itertools.count(1), {}
    site.vhost.declare("live", SHARED, "live")
    with contextlib.ExitStack() as running:
        start(site, relays, running)
        with contextlib.ExitStack() as faults:
            for pile in sorted(piles, key=lambda pile: pile.fault == "silent"):
                faults.enter_context(broken(site, pile))

            # The first ones are neither the oldest nor the newest, also among the scheduled messages.
            soon = "clock_timestamp() + interval '50 ms'"
            script, buried = piles[0].add(soon), []
            for pile, key, due_at in zip(piles[1:], ("", "due", "buried"), ("NULL", soon, "NULL")):
                body, add = healthy(key, next(numbers), due_at)
                buried.append(body)
                script += add + pile.add(soon)
            site.sql(script + "SELECT pg_sleep(0.05)")
            waits.update((body, wire.waited_for(body, 0)) for body in buried)

            for key in ("", "buried", "new") * 3:
                await_until(lambda: not site.sql("SELECT FROM acemq.outbox WHERE routing_key = 'live'"), 30)
                body, add = healthy(key, next(numbers))
                site.sql(add)
                waits[body] = wire.waited_for(body, len(wire.published))
        print(waits)
        in_order = sum(pile.size for pile in piles if pile.may_go_first and site.built_in)
        assert max(waits.values()) <= MOST_PUBLISHES + in_order
        await_empty_outbox(site, 120)

    check_queue(site.vhost, "live", len(waits), True)
    for pile in piles:
        check_queue(site.vhost, pile.name, pile.size, pile.keeps_order)


@pytest.mark.parametrize("fault, shape", [
    ("none", "one key"), pytest.param("no exchange", "a key each", marks=pytest.mark.long_only)])
def test_a_busy_lane_lets_another_one_open_its_channel(site, fault, shape, monkeypatch):
    """The first message to an exchange needs a channel of its own."""
    wire, pile = Wire(monkeypatch, 1), Pile("pile", fault, shape, "immediate", "" if fault == "none" else "pile", 240)
    site.vhost.declare("live", SHARED, "live")
    with broken(site, pile):
        body, add = healthy("", 1)
        site.sql(pile.add(None) + add)
        site.start()
        assert wire.waited_for(body, 0) < 100
