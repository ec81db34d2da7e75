"""A generated history in which each release meets what earlier ones have left, and its oracle.

The recipes of the manual are applied again and again.  Scopes stay in the file, names and queues are used again, and
consumers are removed with messages and pauses.  After each release, one message of each kind is sent.

Unless a warning has named the consumer and the danger,

    - every consumer gets each message that its bindings match,
    - no handler gets a message that its consumer was never bound to, and
    - no consumer is paused that nobody has paused.

A recipe that meets no leftover runs under acemq.deploy_strict.
"""

import dataclasses
import itertools
import re

from checks import await_until
from consuming import WAIT, await_consumer, call
from deploying import STRICT, script, unordered, warnings_of

KINDS = ("placed", "paid", "refunded", "shipped", "cancelled", "returned")
NAMES = ("billing", "mail", "stock", "audit", "export", "search")


@dataclasses.dataclass(eq=False)
class Service:
    """A consumer through all its renames.  No other one has its handler."""
    handler: str
    name: str
    queue: str
    scope: str
    kinds: set
    ever_bound: set = dataclasses.field(default_factory=set)
    owed: set = dataclasses.field(default_factory=set)  # numbers of messages
    paused: bool = False
    merged_into: object = None

    def handlers(self):
        return {self.handler} | (self.merged_into.handlers() if self.merged_into else set())


class Leftovers:
    def __init__(self, db, generator):
        self.db, self.generator = db, generator
        self.numbers = itertools.count()
        self.everyone, self.file, self.dropped = [], [], []
        self.sent = []  # the kind of each message
        self.log = []
        db.sql("CREATE TABLE effects (handler text, number integer)")
        # Every message has a route, even if no consumer wants it.
        db.sql("SELECT acemq.declare_exchange('orders'), acemq.declare_queue('all'), acemq.bind('all', 'orders', '#')")
        self.add("orders", "orders", "orders", set(KINDS))
        self.release("begin")

    def steps(self, count):
        """The first ones make sure that there are leftovers, whatever the seed."""
        first = [self.split, self.drop, self.split, self.resume, self.widen]
        rest = [self.split, self.split, self.merge, self.rename, self.retire_scope, self.widen, self.drop, self.drop,
                self.replace, self.bring_back, self.newcomer, self.pause, self.resume]
        return first + self.generator.choices(rest, k=count - len(first))

    # ---- releases ----

    def add(self, name, queue, scope, kinds):
        new = Service(f"handler{next(self.numbers)}", name, queue, scope, kinds)
        self.db.sql(f"CREATE FUNCTION {new.handler}(p jsonb) RETURNS void LANGUAGE sql"
                    f" AS $$ INSERT INTO public.effects VALUES ('{new.handler}', p['n']::int) $$")
        self.everyone.append(new)
        self.arrive(new)
        return new

    def arrive(self, new):
        """With the queue, and the name or the scope, of a removed consumer, it is that consumer."""
        for old in list(self.dropped):
            if old is new or old.queue == new.queue and (old.name == new.name or old.scope == new.scope):
                new.ever_bound |= old.ever_bound
                self.dropped.remove(old)
        if new not in self.file:
            self.file.append(new)

    def free_name(self):
        free = [name for name in NAMES if name not in {s.name for s in self.file}]
        return self.generator.choice(free[:2] or [f"name{next(self.numbers)}"])

    def free_queue(self, name):
        is_taken = name in {s.queue for s in self.file}
        return f"queue{next(self.numbers)}" if is_taken or self.generator.random() < 0.5 else name

    def meets_leftovers(self, *services):
        others = [s for s in self.everyone if s not in self.file and s not in services]
        return (any(s.paused for s in services)
                or any(s.name == o.name or s.scope == o.scope or s.queue == o.queue for s in services for o in others)
                or any(a.scope == b.scope and a.kinds & b.kinds for a, b in itertools.combinations(self.file, 2)))

    def release(self, step, *recipe_for, calls=()):
        is_strict = bool(recipe_for) and not self.meets_leftovers(*recipe_for)
        self.log.append((step, "strict" * is_strict, [(s.name, s.queue, s.scope, s.handler, *sorted(s.kinds))
                                                      for s in self.file]))
        lines = [line for s in self.file
                 for line in unordered(s.queue, s.name, sorted(s.kinds), s.handler, idempotency_scope=s.scope)]
        warnings = warnings_of(self.db, STRICT * is_strict + script(*lines, *calls))
        self.log.append([w.splitlines()[0] for w in warnings])
        call(self.db, "topology_wait", "60 s")
        numbers = range(len(self.sent), len(self.sent) + len(KINDS))
        self.sent += KINDS
        self.db.sql("SELECT acemq.outbox_add('orders', (%s)[n %% %s + 1], jsonb_build_object('n', n))"
                    " FROM unnest(%s) n", (list(KINDS), len(KINDS), list(numbers)))
        call(self.db, "outbox_sweep", "60 s")

        paused = {name for (name,) in self.db.sql("SELECT name FROM acemq.consumer WHERE paused")}
        for s in self.everyone:
            def warned(danger):
                return any(re.search(danger.replace("NAME", f'"{s.name}"'), w) for w in self.log[-1])

            if s in self.file:
                s.ever_bound |= set(KINDS) if warned("NAME may get messages that were meant for") else s.kinds
                s.owed |= {n for n in numbers if self.sent[n] in s.kinds}
                is_stated = step == "replace" and s is self.file[-1]
                assert s.name not in paused or s.paused or is_stated or warned("NAME is paused"), self.story(s.name)
                s.paused = s.name in paused
            if warned("NAME.* share the idempotency_scope|NAME gets the idempotency_scope|were meant for NAME"):
                for merged in self.everyone:
                    if s.handler in merged.handlers():
                        merged.owed.clear()

    def story(self, what):
        return "\n".join([str(what), *map(str, self.log)])

    # ---- the recipes ----

    def split(self):
        givers = [s for s in self.file if len(s.kinds) > 1]
        if givers:
            giver, name = self.generator.choice(givers), self.free_name()
            kind = self.generator.choice(sorted(giver.kinds))
            giver.kinds = giver.kinds - {kind}
            self.release("split", self.add(name, self.free_queue(name), giver.scope, {kind}))

    def change_scope(self, s, scope):
        """Pause it and copy its keys.  Returns the calls that end the pause."""
        call(self.db, "consumer_pause", s.name)
        await_consumer(self.db, s.name, state="paused", in_flight=0)
        self.db.sql("INSERT INTO acemq.idempotency SELECT %(new)s || substr(message_id, length(%(old)s) + 1), state,"
                    " claimed_by, recorded_at, expires_at FROM acemq.idempotency WHERE starts_with(message_id, %(old)s)"
                    " ON CONFLICT DO NOTHING", {"old": f"{s.scope}:", "new": f"{scope}:"})
        s.scope = scope
        return [] if s.paused else [f"consumer_resume('{s.name}')"]

    def retire_scope(self):
        s = self.generator.choice(self.file)
        self.release("retire a scope", s, calls=self.change_scope(s, s.name))

    def merge(self):
        if len(self.file) > 1:
            heir, gone = self.generator.sample(self.file, 2)
            if gone.kinds - heir.kinds:
                self.release("prepare a merge", heir, gone, calls=self.change_scope(gone, heir.scope))
                self.file.remove(gone)
                gone.merged_into, heir.kinds = heir, heir.kinds | gone.kinds
                heir.ever_bound |= gone.ever_bound
                heir.owed -= gone.owed
                self.release("merge", heir, gone)

    def rename(self):
        s = self.generator.choice(self.file)
        s.name = self.free_name()
        s.queue = self.free_queue(s.name)
        self.arrive(s)
        self.release("rename", s)

    # ---- other releases ----

    def pause(self, s=None):
        s = s or self.generator.choice(self.file)
        call(self.db, "consumer_pause", s.name)
        await_consumer(self.db, s.name, state="paused", in_flight=0)
        s.paused = True
        self.release("pause")

    def resume(self):
        self.db.sql("SELECT acemq.consumer_resume(name) FROM acemq.consumer WHERE paused")
        for s in self.file:
            s.paused = False
            await_consumer(self.db, s.name, state="consuming")
        self.release("resume")

    def remove_one(self):
        """It leaves messages in its queue."""
        s = self.generator.choice(self.file[1:])
        self.pause(s)
        self.file.remove(s)
        self.dropped.append(s)
        return s

    def drop(self):
        if len(self.file) > 1:
            self.remove_one()
            self.release("drop")

    def replace(self):
        """One release drops a consumer and splits off another, which may have the same scope."""
        if len(self.file) > 1 and len(self.file[0].kinds) > 1:
            old, giver, name = self.remove_one(), self.file[0], f"name{next(self.numbers)}"
            kind = self.generator.choice(sorted(giver.kinds))
            giver.kinds = giver.kinds - {kind}
            new = self.add(name, name, giver.scope, {kind})
            if new.scope == old.scope:
                new.ever_bound |= old.ever_bound if old.kinds == new.kinds else set()
                self.dropped.remove(old)
            self.release("replace")

    def bring_back(self):
        free = [s for s in self.dropped if not any(s.name == o.name or s.queue == o.queue for o in self.file)]
        if free:
            s = self.generator.choice(free)
            s.paused = False
            self.arrive(s)
            self.release("bring back")

    def newcomer(self):
        name = self.free_name()
        self.add(name, self.free_queue(name), name, {self.generator.choice(KINDS)})
        self.release("newcomer")

    def widen(self):
        s = self.file[-1]
        s.kinds = s.kinds | {self.generator.choice(sorted(self.file[0].kinds))}
        self.release("widen")

    # ---- the oracle ----

    def check(self):
        self.resume()
        in_use = {s.handler for s in self.file}

        def missing():
            effects = set(self.db.sql("TABLE effects"))
            for s in self.everyone:
                foreign = {self.sent[n] for handler, n in effects if handler == s.handler} - s.ever_bound
                assert not foreign, self.story(f"{s.handler} got {foreign}")
            return {s.handler: lacking for s in self.everyone if s.handlers() & in_use
                    if (lacking := [n for n in sorted(s.owed) if not any((h, n) in effects for h in s.handlers())])}

        def busy():
            return self.db.sql("SELECT name, moving_from, state FROM acemq.consumers"
                               " WHERE moving_from IS NOT NULL OR in_flight > 0 OR state <> 'consuming'")

        await_until(lambda: not busy() and not missing(), WAIT,
                    lambda: self.story(f"{busy()}, missing {missing()}"), 0.2)
