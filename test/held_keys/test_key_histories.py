"""G13: whatever happens, the messages of a key take effect once and in order, and a bad one delays no other key."""

import contextlib
import os
import random

import pytest

from checks import await_until
from key_history import DefaultHistory, History, KeylessHistory, PipelineHistory, RepeatingHistory
from key_site import Site

SEEDS = [int(seed) for seed in os.environ.get("ACEMQ_SEEDS", "1").split()]
KINDS = ["single", "batch", "endpoint"]
FAULTS = ["kill", "kill", "freeze", "cut_connections", "restart_broker", "crash_server", "failover"]
DEPLOYS = ["move", "move_and_kill_broker", "rename", "change_selector", "split_or_merge", "split_or_merge"]
CALM = ["pause", "pause_over_a_fix", "rest"]
RESENDING = ["discard_and_send_again"]  # needs idempotency keys


@pytest.fixture
def new_site(install, broker):
    broker.ensure_running()
    vhost = broker.vhost()
    with contextlib.ExitStack() as stack:
        def new(kind, **options):
            site = Site(stack, install, vhost, kind, **options)
            stack.callback(lambda: print(site.logs()))
            return site

        yield new
    broker.ensure_running()
    broker.delete_vhost(vhost)


def live(site, seed, steps, history_class=History):
    generator = random.Random(seed)
    history = history_class(site, generator)
    history.take(generator.sample(steps, len(steps)))
    history.finish()


@pytest.mark.both_installs
def test_a_short_history(new_site):
    live(new_site("single"), 1, ["kill", "move", "rename", "pause_over_a_fix", *RESENDING])


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", KINDS)
def test_faults_and_deploys(new_site, kind, seed, long_run):
    live(new_site(kind), f"{kind} {seed}", (FAULTS + DEPLOYS + CALM + RESENDING) * (4 if long_run else 1))


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", ["single", "endpoint"])
def test_the_default_order_beside_messages_without_a_key(new_site, kind, seed, long_run):
    steps = [step for step in FAULTS + DEPLOYS + CALM + RESENDING if step != "change_selector"]
    live(new_site(kind), f"default {kind} {seed}", steps * (4 if long_run else 1), DefaultHistory)


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("seed", SEEDS)
def test_one_of_two_relays_loses_the_database(new_site, install, seed, long_run):
    """In the extension, only endpoints have relays."""
    site = new_site("single" if install == "plain" else "endpoint", tunnels=True)
    live(site, f"cut off {seed}", ["cut_off", "cut_off", "kill", "rename", *CALM] * (4 if long_run else 1),
         DefaultHistory)


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("seed", SEEDS)
def test_the_broker_dies_after_each_move(new_site, seed, long_run):
    live(new_site("single"), f"killed {seed}", ["move_and_kill_broker"] * (12 if long_run else 3))


@pytest.mark.long_only
@pytest.mark.extension_only("the plain install has no consumers in the mode step")
@pytest.mark.parametrize("seed", SEEDS)
def test_a_step_of_a_pipeline(new_site, seed, long_run):
    """A step's queue is named by its pipeline, so it neither moves nor splits."""
    steps = (FAULTS + ["rename", "change_selector"] + CALM) * (4 if long_run else 1)
    live(new_site("step"), f"step {seed}", steps, PipelineHistory)


@pytest.mark.long_only
@pytest.mark.plain_only("the extension's handlers do not connect")
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.sampled
def test_behind_a_pooler(new_site, kind, seed):
    steps = ["kill", "cut_connections", "cut_connections", "failover", "rename", *CALM]
    live(new_site(kind, pooled=True), f"pooled {kind} {seed}", steps)


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.sampled
def test_at_repeatable_read(new_site, kind, seed):
    live(new_site(kind, isolation="repeatable read"), f"isolated {kind} {seed}", ["kill", "move", "rename", *CALM * 2])


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", ["single", "batch"])
@pytest.mark.sampled
def test_without_idempotency_keys_a_calm_history_repeats_nothing(new_site, kind, seed):
    live(new_site(kind), f"keyless {kind} {seed}", ["rename", "change_selector", *CALM * 3], KeylessHistory)


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", ["single", "batch"])
@pytest.mark.sampled
def test_without_idempotency_keys_faults_reorder_nothing(new_site, kind, seed):
    live(new_site(kind), f"repeating {kind} {seed}", FAULTS + ["move", "rename"] + CALM, RepeatingHistory)


@pytest.mark.long_only
@pytest.mark.parametrize("damage, finding", [
    ("UPDATE acemq.dead_letter SET id = id + 1000 WHERE message_id = 'm2'", "m3 has overtaken m2"),
    ("DELETE FROM acemq.dead_letter WHERE message_id = 'm2'", "m3 has overtaken m2"),
    ("DELETE FROM acemq.dead_letter WHERE message_id = 'm3'", "'done': {'missing': .'m3'"),
    ("DELETE FROM acemq.idempotency", "m0 was handled twice")], ids=["reordered", "lost", "last one lost", "repeated"])
def test_a_history_notices_damage(new_site, damage, finding):
    history = History(new_site("single"), random.Random(1))
    history.publish([history.new_message(1, plan) for plan in ("good", "bug", "good", "good")])
    history.rest()
    history.site.sql(damage)
    history.publish(["m0"])
    history.cure(*history.dead_letters()[0][:2])
    history.wait = 10
    with pytest.raises(AssertionError, match=finding):
        history.rest()
        await_until(lambda: not history.observe(), 10)  # the copy may come after all others
