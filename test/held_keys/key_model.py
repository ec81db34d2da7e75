"""What an ordered consumer must have done, given what was sent and what an operator has done since.

A message's plan says how its handler treats it:

    good        it succeeds
    flaky       its first attempt fails
    early       it is postponed for a moment
    bug         it fails until its id is in the table `fixed`
    wrong       it is rejected until its payload is corrected
    hopeless    as a bug, but the operator discards it.  Then it is fixed, so that a late copy would succeed
"""

import collections

PLANS = {"good": 80, "flaky": 7, "early": 4, "bug": 3, "wrong": 3, "hopeless": 3}
NEEDS_A_PERSON = ("bug", "wrong", "hopeless")


class Model:
    def __init__(self, may_repeat=False):
        self.may_repeat = may_repeat  # a message can take effect again, so only its first effect counts
        self.payloads = {}  # by message id, as they were sent
        self.queues = collections.defaultdict(list)  # by key: the ids that must take effect, in order
        self.bad = set()  # the ids that cannot succeed yet
        self.corrected = set()
        self.discarded = set()
        self.revived = set()  # discarded, sent again and retried, so they take effect outside their key's order

    def send(self, message_id, payload):
        self.payloads[message_id] = payload
        self.queues[payload["key"]].append(message_id)
        if payload["plan"] in NEEDS_A_PERSON:
            self.bad.add(message_id)

    def fix(self, message_id):
        self.bad.discard(message_id)

    def correct(self, message_id):
        self.fix(message_id)
        self.corrected.add(message_id)

    def discard(self, message_id):
        self.fix(message_id)
        self.discarded.add(message_id)
        self.queues[self.payloads[message_id]["key"]].remove(message_id)

    def revive(self, message_id):
        self.discarded.remove(message_id)
        self.revived.add(message_id)

    def at_rest(self):
        """The ids that have taken effect, that hold a key, and that wait, once only a person can do more."""
        done, holders, waiting = set(self.revived), set(), set()
        for ids in self.queues.values():
            place = next((place for place, message_id in enumerate(ids) if message_id in self.bad), len(ids))
            done.update(ids[:place])
            holders.update(ids[place:place + 1])
            waiting.update(ids[place + 1:])
        return done, holders, waiting

    def check(self, effects):
        """At any time, the effects of each key are the start of its queue.  They are (id, is corrected) pairs."""
        handled = collections.defaultdict(list)
        revived = [message_id for message_id, _ in effects if message_id in self.revived]
        assert len(revived) == len(set(revived)), f"one was handled twice: {revived}"
        for message_id, is_corrected in effects:
            if message_id in self.revived:
                continue
            key = self.payloads[message_id]["key"]
            earlier, expected = handled[key], self.queues[key]
            if self.may_repeat and message_id in earlier:
                continue
            assert message_id not in earlier, f"{message_id} was handled twice: {earlier}"
            assert message_id in expected, f"{message_id} was handled after its discard: {earlier}"
            assert message_id == expected[len(earlier)], f"{message_id} has overtaken {expected[len(earlier)]}"
            assert is_corrected == (message_id in self.corrected), f"{message_id} had the wrong payload"
            earlier.append(message_id)
