"""What tests say about time and about sets of messages.

May depend on: nothing of ours.
"""

import collections
import math
import time
import uuid


def await_until(condition, timeout=60.0, what=None, interval=None, ignoring=()):
    """Call `condition` until it is true and return what it returned.

    `what` (text, or a function that makes it) says what was waited for.
    Exceptions of the classes in `ignoring` count as "not yet".
    Without an `interval`, a long wait asks less often, because asking takes CPU time from what is awaited.
    """
    begun = time.monotonic()
    deadline = begun + timeout
    problem = None
    while True:
        try:
            result = condition()
            if result:
                return result
        except ignoring as error:
            problem = error
        if time.monotonic() > deadline:
            text = what() if callable(what) else what or "the condition holds"
            raise AssertionError(f"not within {timeout} s: {text}" + (f" (last error: {problem})" if problem else ""))
        time.sleep(min(max((time.monotonic() - begun) / 10, 0.02), 0.1) if interval is None else interval)


def await_empty_outbox(db, timeout=60.0, what=None, *, rows="acemq.outbox", ignoring=()):
    """Wait until there are no `rows`, which can also be a view and have a WHERE clause.

    A busy machine can take long for a backlog, so this fails only if it has not shrunk for `timeout` seconds.
    """
    fewest = math.inf

    def has_shrunk():
        nonlocal fewest
        before, fewest = fewest, min(fewest, db.value(f"SELECT count(*) FROM {rows}"))
        return fewest < before

    def report():
        return f"fewer than {fewest} rows in {rows}; {(what or db.status)()}"

    while fewest:
        # Counting a large backlog takes CPU time from the relay.
        interval = 0.2 if 1000 < fewest < math.inf else 0.02
        await_until(has_shrunk, timeout, report, interval, ignoring)
        time.sleep(interval if fewest else 0)


class TooSlow(AssertionError):
    """Something happened, but late.  A wait that runs out is not this: its message may be lost."""


def timing_sensitive(seconds, limit):
    """Check a measured duration that a busy machine can stretch.  The gate repeats a test that fails here."""
    if not seconds < limit:
        raise TooSlow(f"took {seconds:.2f} s, the limit is {limit} s")


class Ledger:
    """Which messages were committed, which rolled back; compared with what came out."""

    def __init__(self):
        self.committed = set()
        self.rolled_back = set()

    @staticmethod
    def new_id():
        return str(uuid.uuid4())

    def commit(self, *ids):
        self.committed.update(ids)

    def roll_back(self, *ids):
        self.rolled_back.update(ids)

    def check(self, delivered, duplicates=0):
        """Every committed id came, no other did, at most `duplicates` extra copies."""
        copies = collections.Counter(delivered)
        missing = self.committed - copies.keys()
        ghosts = copies.keys() - self.committed
        extra = sum(copies.values()) - len(copies)
        assert not missing, f"{len(missing)} of {len(self.committed)} committed messages lost: {sorted(missing)[:5]}"
        assert not ghosts, f"{len(ghosts)} messages of no commit, {len(ghosts & self.rolled_back)} of them rolled back"
        assert extra <= duplicates, f"{extra} duplicates, at most {duplicates} allowed"


def same_set(left, right):
    """Fail with the differences of two collections without duplicates."""
    left, right = list(left), list(right)
    assert len(left) == len(set(left)), "left side has duplicates"
    assert len(right) == len(set(right)), "right side has duplicates"
    only_left, only_right = set(left) - set(right), set(right) - set(left)
    assert not only_left and not only_right, f"only left: {sorted(only_left)[:5]}, only right: {sorted(only_right)[:5]}"


def in_order(numbers):
    """Fail unless the numbers rise, repetitions of what already came aside."""
    seen = set()
    highest = None
    for number in numbers:
        if number in seen:
            continue
        assert highest is None or number > highest, f"{number} came after {highest}"
        seen.add(number)
        highest = number
