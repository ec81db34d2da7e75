"""Generated backlogs: lanes of every shape, on their way to destinations that fail in every way."""

import contextlib
import dataclasses
import random

from checks import await_until
from unavailable import unavailable

SHARED = "shared"  # the exchange of the healthy messages

# The ordering key of message n, to which the pile's name is added.
SHAPES = {"no key": "NULL", "one key": "0", "some keys": "mod(n, 7)", "a key each": "n"}
TIMINGS = ("immediate", "scheduled")
FAULTS = ("none", "no exchange", "no binding", "no queue", "full", "forbidden", "silent", "unavailable")
REFUSALS = ("no exchange", "no binding", "no queue", "full", "forbidden")


@dataclasses.dataclass
class Pile:
    """Messages that end up in the queue `name`, with the bodies "NAME KEY N"."""

    name: str
    fault: str
    shape: str
    timing: str
    exchange: str
    size: int

    def add(self, due_at):
        key = SHAPES[self.shape]
        return f"""
            SELECT count(acemq.outbox_add(
                '{self.exchange}', '{self.name}', to_jsonb(format('{self.name} %s %s', {key}, n)),
                ordering_key => '{self.name}' || {key},
                not_before => {due_at if self.timing == "scheduled" else "NULL"}))
            FROM generate_series(1, {self.size}) n;"""

    @property
    def may_go_first(self):
        """The built-in relay reads a fast backlog, and due scheduled keys, before newer messages."""
        is_fast = self.fault == "none" and self.shape in ("no key", "a key each")
        return is_fast or (self.timing, self.shape) == ("scheduled", "a key each")

    @property
    def keeps_order(self):
        """Without a key, the messages that were in flight can overtake a refused one."""
        return self.shape != "no key" or self.fault not in REFUSALS


def generate(seed, size):
    """Four piles, one of each shape.  An even seed and the next one have all faults between them."""
    faults = random.Random(seed // 2).sample(FAULTS, len(FAULTS))[seed % 2::2]
    draw = random.Random(seed)
    piles = []
    for fault, shape in zip(faults, draw.sample(list(SHAPES), len(SHAPES))):
        name = f"pile{len(piles)}"
        exchanges = [""] if fault == "no queue" else [name]
        if fault in ("none", "full", "silent", "unavailable"):
            exchanges.append("")
        if fault in ("none", "no binding", "full", "silent", "unavailable") and shape != "no key":
            exchanges += [SHARED, SHARED]
        piles.append(Pile(name, fault, shape, draw.choice(TIMINGS), draw.choice(exchanges), size))
    return piles


@contextlib.contextmanager
def broken(db, pile):
    """The pile's destination has its fault meanwhile, and takes messages afterwards."""
    vhost = db.vhost
    with contextlib.ExitStack() as repairs:
        def declare(**arguments):
            vhost.declare(pile.name, pile.exchange, pile.name, **arguments)

        def delete_exchange():
            with vhost.channel() as channel:
                channel.exchange_delete(pile.exchange)

        repairs.callback(declare)
        if pile.fault == "no binding":
            vhost.declare_exchange(pile.exchange)
        elif pile.fault == "forbidden":
            vhost.declare_exchange(pile.exchange, internal=True)
            repairs.callback(delete_exchange)
        elif pile.fault == "full":
            declare()
            repairs.enter_context(full(vhost, pile.name))
        elif pile.fault not in REFUSALS:
            declare()

        if pile.fault == "silent":
            repairs.enter_context(vhost.broker.suspended_queue(vhost, pile.name))
        elif pile.fault == "unavailable":
            repairs.enter_context(held(db, pile))
        yield


@contextlib.contextmanager
def full(vhost, queue):
    policy = f'<<"{vhost.name}">>, <<"{queue}">>'
    vhost.broker.eval(f'ok = rabbit_policy:set({policy}, <<"^{queue}$">>, [{{<<"max-length">>, 0}},'
                      ' {<<"overflow">>, <<"reject-publish">>}], 0, <<"queues">>, <<"tests">>)')
    try:
        yield
    finally:
        vhost.broker.eval(f'ok = rabbit_policy:delete({policy}, <<"tests">>)')


@contextlib.contextmanager
def held(db, pile):
    """A relay holds the messages for a declared queue that is not available."""
    with unavailable(db.vhost, pile.name):
        db.sql("SELECT acemq.declare_queue(%s, 'classic', dead_letter => false)", (pile.name,))
        if pile.exchange:
            db.sql("SELECT acemq.bind(%s, %s, %s)", (pile.name, pile.exchange, pile.name))
        await_until(lambda: db.value("SELECT bool_and(state = 'refused') FROM acemq.topology"), 60)
        yield
