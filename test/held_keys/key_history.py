"""A seeded history of an ordered consumer: senders, an operator, deploys and faults, beside key_model.py."""

import json
import time
import uuid

import pika

from checks import await_until
from key_model import PLANS, Model

HANDLER_OF = {"single": "single", "batch": "batch", "endpoint": "acemq.endpoint"}


class History:
    """The steps are methods.  Each follows a burst of messages, so it meets a consumer at work."""

    plans = PLANS
    has_idempotency_key = True

    def __init__(self, site, generator, keys=12, burst=25, wait=60):
        self.site, self.generator, self.model = site, generator, Model()
        self.keys, self.burst, self.wait = keys, burst, wait
        self.queue, self.name, self.selector, self.is_split = "orders.0", "billing", "payload:number", False
        self.taken = []
        self.deploy()

    def take(self, steps):
        for step in steps:
            self.taken.append(step)
            self.send_burst()
            time.sleep(self.generator.choice([0, 0.02, 0.1]))  # when the step comes
            self.operate()
            if hasattr(self, step):
                getattr(self, step)()
            else:
                getattr(self.site, step)(self.generator)
            self.observe()

    # -- senders ------------------------------------------------------------

    def new_message(self, key, plan):
        """The model goes by `key`.  The consumer goes by its number or its alias, in one of their spellings."""
        message_id = f"m{len(self.model.payloads)}"
        alias = str(uuid.uuid5(uuid.NAMESPACE_OID, str(key)))
        spelled = {"number": self.generator.choice([key, float(key), str(key), f"{key}.0"]),
                   "alias": self.generator.choice([alias, alias.upper()])}
        self.model.send(message_id, {"key": key, **spelled, "plan": plan, "sent": time.time()})
        return message_id

    def send_burst(self):
        self.publish(self.new_burst())

    def new_burst(self):
        """One message in ten is sent again: a recent one, or one that has needed a person."""
        ids = []
        for plan in self.generator.choices(list(self.plans), self.plans.values(), k=self.burst):
            ids.append(self.new_message(self.generator.randrange(self.keys), plan))
            if self.has_idempotency_key and self.generator.random() < 0.1:
                troubled = [sent for sent, payload in self.model.payloads.items() if payload["plan"] != "good"]
                ids.append(self.generator.choice(self.generator.choice([ids, troubled or ids])))
        return ids

    def address(self, message_id):
        """The routing key and the headers."""
        return "odd" if self.model.payloads[message_id]["key"] % 2 else "even", None

    def publish(self, ids):
        with self.site.vhost.channel() as channel:
            channel.confirm_delivery()
            for message_id in ids:
                payload = self.model.payloads[message_id]
                route, headers = self.address(message_id)
                properties = pika.BasicProperties("application/json", headers=headers, message_id=message_id,
                                                  delivery_mode=2)
                # A queue that is starting refuses messages.
                await_until(lambda: not channel.basic_publish("orders", route, json.dumps(payload), properties, True),
                            self.wait, "the broker takes a message", ignoring=(pika.exceptions.NackError,))

    # -- the operator -------------------------------------------------------

    def dead_letters(self):
        """Without the copies of discarded messages, which need nobody."""
        return self.site.sql("SELECT id, message_id, consumer FROM acemq.dead_letters WHERE cause <> 'discarded'"
                             " ORDER BY id")

    def copies(self):
        return self.site.sql("SELECT message_id, id, ordering_key FROM acemq.dead_letters WHERE cause = 'discarded'")

    def call(self, function, *arguments):
        placeholders = ", ".join(["%s"] * len(arguments))
        assert self.site.sql(f"SELECT acemq.{function}({placeholders})", arguments) != [(False,)], (function, arguments)

    def operate(self):
        """Cure some dead letters, retry some in vain, and discard a message that waits behind others."""
        for row, message_id, _ in self.dead_letters():
            assert message_id in self.model.bad, f"{message_id} needs a person without being bad: {self.report()}"
            action = self.generator.choice(["cure", "cure", "cure", "retry", "thin out", "leave"])
            if action == "cure":
                self.cure(row, message_id)
            elif action == "retry":
                self.call("dead_letter_retry", row)
            elif action == "thin out":
                self.discard_one_behind(message_id)

    def fix(self, message_id):
        self.site.sql("INSERT INTO fixed VALUES (%s)", (message_id,))
        self.model.fix(message_id)

    def cure(self, row, message_id):
        payload = self.model.payloads[message_id]
        if payload["plan"] == "bug":
            self.fix(message_id)
            self.call("dead_letter_retry", row)
        elif payload["plan"] == "wrong":
            self.model.correct(message_id)
            self.call("dead_letter_retry", row, json.dumps({**payload, "plan": "corrected"}))
        else:
            self.discard(row, message_id)

    def discard(self, row, message_id):
        self.call("dead_letter_discard", row)
        self.model.discard(message_id)
        self.fix(message_id)

    def discard_one_behind(self, holder):
        ids = self.model.queues[self.model.payloads[holder]["key"]]
        behind = self.site.sql("SELECT id, message_id FROM acemq.held_messages WHERE message_id = ANY (%s) ORDER BY id",
                               (ids[ids.index(holder) + 1:],))
        if behind:
            self.discard(*self.generator.choice(behind))

    def pause(self):
        self.call("consumer_pause", self.name)
        self.send_burst()
        self.operate()
        self.call("consumer_resume", self.name)

    def pause_over_a_fix(self):
        """The dead letters could succeed now, but nobody has retried them."""
        self.rest()
        bugs = [message_id for _, message_id, _ in self.dead_letters()]
        self.site.sql("INSERT INTO fixed SELECT unnest(%s::text[])", (bugs,))
        self.call("consumer_pause", self.name)
        self.call("consumer_resume", self.name)
        self.send_burst()
        self.rest()
        self.site.sql("DELETE FROM fixed WHERE id = ANY (%s)", (bugs,))

    def discard_and_send_again(self):
        """Each copy becomes a dead letter that holds no key.  One retry handles it."""
        self.finish()
        ids = [self.new_message(key, "hopeless") for key in self.generator.sample(range(self.keys), 2)]
        self.publish(ids)
        self.finish()
        self.publish(ids)
        self.rest()
        copies = await_until(lambda: len(found := self.copies()) >= len(ids) and found, self.wait, self.report)
        assert sorted((message_id, key) for message_id, _, key in copies) == [(name, None) for name in sorted(ids)]
        message_id, row, _ = self.generator.choice(copies)
        self.model.revive(message_id)
        self.call("dead_letter_retry", row)
        self.rest()

    # -- deploys and faults -------------------------------------------------

    def options(self):
        return {"ordered_by": self.selector, "run_as": self.site.role, "concurrency": 2, "prefetch": 20,
                "max_attempts": 4, "retry_delay": "5 ms",
                **({"idempotency_scope": "billing"} if self.has_idempotency_key else {"idempotency_key": "none"}),
                **({"batch_size": 5} if self.site.kind == "batch" else {})}

    def definitions(self):
        """A split gives the odd keys a consumer of their own.  It shares the scope, which warns."""
        consumers = ({self.name: (self.queue, "even"), "odd": ("orders.odd", "odd")} if self.is_split
                     else {self.name: (self.queue, "#")})
        calls = ["declare_exchange('orders')"]
        for name, (queue, route) in consumers.items():
            calls += [f"declare_queue('{queue}', 'quorum')", f"bind('{queue}', 'orders', '{route}')",
                      f"consumer_define('{name}', '{queue}', '{HANDLER_OF[self.site.kind]}', %(options)s)"]
        return calls

    def deploy(self, may_warn=False):
        calls = ["deploy_begin('shop')", *self.definitions(), "deploy_end()"]
        self.site.sql("SET acemq.deploy_strict = off;" * (may_warn or self.is_split)
                      + "".join(f"SELECT acemq.{call};" for call in calls), {"options": json.dumps(self.options())})
        self.call("topology_wait", "60 s")

    def move(self):
        self.queue = self.generator.choice([f"orders.{n}" for n in range(3) if f"orders.{n}" != self.queue])
        self.deploy(may_warn=not self.has_idempotency_key)

    def move_and_kill_broker(self):
        """The old queue may still have messages, and the new one has its first."""
        self.move()
        self.send_burst()
        self.site.kill_broker()

    def rename(self):
        self.name = "invoicing" if self.name == "billing" else "billing"
        self.deploy()

    def change_selector(self):
        """The keys are the same ones under other names, so the stored lanes are stale."""
        self.selector = "payload:alias" if self.selector == "payload:number" else "payload:number"
        self.deploy()

    def split_or_merge(self):
        """Both need empty queues.  A merge takes the held keys along, but before a split none may be left."""
        if self.is_split:
            self.rest()
        else:
            self.finish()
        self.is_split = not self.is_split
        self.deploy(may_warn=True)

    def failover(self):
        with self.site.failover():
            self.send_burst()
            time.sleep(0.5)  # the primary works on messages that its standby will never have

    def cut_off(self):
        """The relay without its database gets a full prefetch, and the other one has to handle everything."""
        await_until(lambda: self.site.sql("SELECT bool_and(state = 'consuming') FROM acemq.consumers")[0][0], self.wait)
        with self.site.cut_off(self.generator):
            for _ in range(3):
                self.send_burst()
            self.rest()

    # -- checks -------------------------------------------------------------

    def observe(self):
        """Check the effects so far, and return what Model.at_rest() does."""
        [(effects, holders, waiting)] = self.site.sql("""
            SELECT (SELECT coalesce(jsonb_agg(jsonb_build_array(id, is_corrected) ORDER BY n), '[]') FROM effects),
                   ARRAY(SELECT message_id FROM acemq.dead_letters WHERE ordering_key IS NOT NULL),
                   ARRAY(SELECT message_id FROM acemq.held_messages)""")
        self.model.check(effects)
        done = {message_id for message_id, _ in effects}
        # The original of a corrected message may come again before the correction has run, and then waits too.
        # So does the copy of a discarded message, while its key is held.
        return done, set(holders), set(waiting) - (done & self.model.corrected) - self.model.discarded

    def is_drained(self):
        return self.site.sql("SELECT bool_and(moving_from IS NULL AND in_flight = 0) FROM acemq.consumers")[0][0]

    def rest(self):
        """Without any call, each key gets as far as its first bad message, and all behind that are rows."""
        await_until(lambda: self.observe() == self.model.at_rest() and self.is_drained(), self.wait, self.report, 0.1)

    def finish(self):
        while self.model.bad:
            self.rest()
            for row, message_id, _ in self.dead_letters():
                self.cure(row, message_id)
        self.rest()
        await_until(self.has_no_rows, self.wait, self.report)

    def has_no_rows(self):
        for message_id, row, _ in self.copies():
            assert message_id in self.model.discarded | self.model.revived
            self.call("dead_letter_discard", row)
        return not self.site.sql("SELECT 1 FROM acemq.dead_letter")

    def report(self):
        differences = {name: {"missing": sorted(expected - found), "extra": sorted(found - expected)}
                       for name, found, expected in zip(("done", "holders", "waiting"), self.observe(),
                                                        self.model.at_rest())}
        consumers = self.site.sql("SELECT name, state, problem, last_error, in_flight, moving_from"
                                  " FROM acemq.consumers")
        rows = self.site.sql("SELECT id, consumer, kind, message_id, ordering_key, attempts, error"
                             " FROM acemq.dead_letter ORDER BY id LIMIT 30")
        return f"after {self.taken}: {differences}\n{consumers}\n{rows}"


class KeylessHistory(History):
    """Nothing is sent twice, because nothing could tell the copies apart."""

    has_idempotency_key = False


class RepeatingHistory(KeylessHistory):
    """After a crash a message without an idempotency key can come again.  Its first effect must be in its place.

    The copy of a discarded or corrected message would be another message, so the operator only fixes bugs.
    """

    plans = {"good": 80, "flaky": 7, "early": 4, "bug": 9}

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.model.may_repeat = True

    def discard_one_behind(self, holder):
        pass

    def observe(self):
        done, holders, waiting = super().observe()
        return done, holders, waiting - done - holders


class DefaultHistory(History):
    """The consumer has the default order.  A third of the messages have no key, so each is a key of the model.

    The operator leaves their dead letters until the end, because they must hold up nothing.
    """

    def __init__(self, *arguments, **options):
        self.unordered = set()
        super().__init__(*arguments, **options)

    def options(self):
        return {name: value for name, value in super().options().items() if name != "ordered_by"}

    def send_burst(self):
        plans = self.generator.choices(["good", "flaky", "early", "bug"], [80, 7, 4, 9], k=self.burst // 2)
        ids = [self.new_message(self.keys + len(self.model.payloads), plan) for plan in plans]
        self.unordered.update(ids)
        ids += self.new_burst()
        self.publish(self.interleaved(ids))

    def interleaved(self, ids):
        """Those with a key keep their order."""
        mixed = [message_id for message_id in ids if message_id not in self.unordered]
        for message_id in sorted(self.unordered.intersection(ids)):
            mixed.insert(self.generator.randint(0, len(mixed)), message_id)
        return mixed

    def address(self, message_id):
        route, _ = super().address(message_id)
        number = self.model.payloads[message_id]["number"]
        return route, None if message_id in self.unordered else {"ordering-key": str(number)}

    def dead_letters(self):
        return [row for row in super().dead_letters() if row[1] not in self.unordered]

    def observe(self):
        done, holders, waiting = super().observe()
        assert not self.unordered & (holders | waiting), "a message without a key has a lane"
        return done, holders | self.unordered & {message_id for _, message_id, _ in super().dead_letters()}, waiting

    def finish(self):
        self.rest()
        for message_id in self.unordered & self.model.bad:
            self.fix(message_id)
        self.site.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters"
                      " WHERE ordering_key IS NULL AND cause <> 'discarded'")
        super().finish()


class PipelineHistory(History):
    """The consumer is the first step of a pipeline.  A message that was held must still find its next step."""

    def address(self, message_id):
        """A message without a slip goes on to `ship`.  A slip of either form leaves that step out."""
        stops = [{"exchange": "orders", "routingKey": step} for step in ("bill", "mail")]
        forms = [None, {"acemq-routing-slip": json.dumps({"steps": stops})},
                 {"x-acemq-route": "bill,mail", "x-acemq-route-position": 0, "x-acemq-route-id": message_id}]
        return "bill", forms[int(message_id.removeprefix("m")) % len(forms)]

    def options(self):
        return super().options() | {"mode": "step", "pipeline": "orders"}

    def definitions(self):
        as_step = json.dumps({"mode": "step", "pipeline": "orders"})
        return ["declare_pipeline('orders', '{bill,ship,mail}')",
                f"consumer_define('{self.name}', 'orders.bill', 'step', %(options)s)",
                *(f"consumer_define('{step}', 'orders.{step}', 'next_step', '{as_step}')" for step in ("ship", "mail"))]

    def finish(self):
        super().finish()
        expected = sorted((message_id, "orders.mail" if self.address(message_id)[1] else "orders.ship",
                           message_id in self.model.corrected) for message_id in self.model.at_rest()[0])
        await_until(lambda: len(self.site.sql("TABLE arrivals")) >= len(expected) and self.is_drained(), self.wait,
                    "each message has reached its next step")
        assert sorted(self.site.sql("TABLE arrivals")) == expected
