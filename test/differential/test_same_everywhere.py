"""The same handlers and messages give the same effects, attempts and dead letters, wherever the handlers are called.

handler_cases.py generates them, handler_hosts.py runs them, and permitted_differences.py lists the exceptions.
A drain ignores the batch_size of a handler of single messages, so it shows the effects without that option.
"""

import contextlib
import itertools
import random
import re

import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT
from handler_events import EVENTS, LONG_CALL, Trial
from handler_findings import Findings, conclude, observe
from handler_cases import (ATTRIBUTES, ODDITIES, SET_UPS, STEPS, Consumer, Message, Role, random_consumer, random_plan,
                           random_role)
from handler_hosts import DrainHost, PooledHost, await_settled
from permitted_differences import DIFFERENCES, TEXTS, is_run

long_only = pytest.mark.long_only
_trials = itertools.count(1)

LOCKS = ("locks of the session", "locks of the transaction")  # they last until a shared transaction ends


def begin_trial(hosts, roles, consumers, prefix):
    """Define the consumers, and others that receive what they send."""
    for host in hosts:
        host.add_roles(roles)
        host.db.sql("BEGIN")
        readers = [prefix + ".out"]
        for consumer in consumers:
            if not is_run(host.name, {consumer.feature}):
                continue
            host.db.sql(consumer.definition())
            host.define(consumer.name, f"{consumer.function}({consumer.argument})", consumer.role,
                        idempotency_key="payload:id", **consumer.options)
            if consumer.options.get("dead_letters") == "queue":
                readers += [consumer.name + ".dlq", consumer.name + ".parked"]
        for queue in readers:
            host.define(queue, "app.receive(acemq.message)", roles[0], idempotency_key="none")
        host.db.sql("COMMIT")
        host.start()
    for host in hosts:
        host.await_state("consuming")


def deliver(hosts, messages, prefix):
    counters = "".join(f"CREATE SEQUENCE app.calls_{m.id};" for m in messages if any("once" in s for s in m.steps))
    sent = {host: [m for m in messages if is_run(host.name, m.steps)] for host in hosts}
    for host in hosts:
        host.db.sql(counters + "SELECT")
        host.add([(m.consumer.name, m.id + "+" * copy, m.payload, prefix + ".out")
                  for m in sent[host] for copy in range(m.copies)])
    await_settled(hosts, lambda host: [m.id for m in sent[host]])

    # The doctor rightly complains of a consumer whose last messages have all failed.
    last = {host: {m.consumer.name: Message(m.consumer.name + "_last", m.consumer, 2 * [["nothing"]])
                   for m in sent[host]}.values() for host in hosts}
    for host in hosts:
        host.add([(m.consumer.name, m.id, m.payload, prefix + ".out") for m in last[host]])
    await_settled(hosts, lambda host: [m.id for m in last[host]])

    # What the handlers have sent is ahead of this message.
    for host in hosts:
        await_until(lambda: host.work() or host.errors or not host.db.sql("SELECT 1 FROM acemq.outbox LIMIT 1"),
                    WAIT, lambda: (host.name, host.db.sql("TABLE acemq.outbox_pending")), 0.1)
        host.add([(prefix + ".out", "end", '{"id": "end"}', None)])
    await_settled(hosts, lambda host: ["end"])


def compare(hosts, messages):
    findings = Findings()
    reference, *others = [observe(host) for host in hosts]
    for message, seen in itertools.product(messages, [reference, *others]):
        for field in LOCKS if message.consumer.shares_transactions else []:
            seen[message.id].pop(field, None)
    for message in messages:
        case = f"{message.plan} in {message.consumer}, role: {message.consumer.role.set_up}"
        for host, seen in zip(hosts[1:], others):
            if not host.errors and is_run(host.name, message.steps):
                findings.compare(host, reference[message.id], seen[message.id], case, message.steps)

        # The extension is the standard for the others, so it is held to the rules themselves.
        first = reference[next(m.id for m in messages if m.consumer is message.consumer)]
        state = {field: value for field, value in first.items() if field not in ("effects", "received")}
        findings.compare(hosts[0], {**state, "effects": 1}, {
            **reference[message.id], "effects": len(reference[message.id]["effects"]) or int(any(
                queue != "out" for queue, _ in reference[message.id]["received"]))}, case)

    for host in hosts:
        for before, after in host.leftovers if isinstance(host, DrainHost) else []:
            findings.compare(host, before, after, "in the test's session after the drain")
        for role in host.roles if isinstance(host, PooledHost) else []:
            with contextlib.closing(host.connect(role)) as application:
                settings = {name: fetch(application, "SELECT current_setting(%s, true)", (name,))[0][0]
                            for name in role.connection}
            findings.compare(host, role.connection, settings, "in the application's session from the same pool")
    return findings


def assert_calls_were_shared(hosts, messages):
    ids = [m.id for m in messages if m.consumer.shares_transactions]
    for host in hosts:
        assert host.db.value("SELECT count(DISTINCT xact) < count(*) FROM app.effects WHERE id = ANY (%s)", (ids,))


def numbered(prefix, plans):
    """Messages for (consumer, plan, copies).  Each consumer's first one shows what a clean session looks like."""
    consumers = {consumer.name: consumer for consumer, _, _ in plans}.values()
    plans = [(consumer, 2 * [["nothing"]], 2) for consumer in consumers] + plans
    return [Message(f"{prefix}_{n}", *plan) for n, plan in enumerate(plans)]


@pytest.mark.long_only
@pytest.mark.parametrize("part", [
    "sample", *(pytest.param(part, marks=long_only) for part in ("all", "slow", "shared"))])
def test_each_step_on_its_own(hosts, part):
    """The sample leaves out most of the steps that differ only in a setting's name or in a SQLSTATE."""
    rng, prefix = random.Random(0), f"t{next(_trials)}"
    role = Role(f"twin_{prefix}")
    consumer = Consumer(prefix, role, options={"timeout": "2 s" if part == "slow" else "30 s"})
    names = [name for name, step in STEPS.items() if step.slow == (part == "slow")]
    if part == "sample":
        names = [name for name in names if not re.fullmatch(r"SET (LOCAL )?[a-z_]+|SQLSTATE \w+", name)
                 or rng.random() < 0.2]
    rng.shuffle(names)
    if part == "shared":
        consumer.options["batch_size"] = 10
        names.sort(key=lambda name: STEPS[name].ends != "accepted")  # failures make the later batches smaller

    # A step that creates an object is taken twice.  Only an accepted message records what its session is like.
    steps = []
    for name in names:
        if STEPS[name].ends != "accepted" or part in ("all", "shared"):
            steps.append("nothing")
        steps += 2 * [name] if "temporary" in name or "PREPARE" in name else [name]
    plans = [(consumer, [[step]], 1) for step in [*steps, "nothing"]]
    messages = numbered(prefix, plans)
    begin_trial(hosts, [role], [consumer], prefix)
    deliver(hosts, messages, prefix)

    findings, seen = compare(hosts, messages), observe(hosts[0])
    for message in messages:
        ends = STEPS[message.plan[0][0]].ends
        expected = {"accepted": "attempt 1", "retry": "dead_lettered 1", "reject": "dead_lettered 1",
                    "park": "parked 1", "AQ010": "parked 1 AQ010"}.get(ends, f"dead_lettered 1 {ends}")
        findings.compare(hosts[0], {"effects": [expected]}, seen[message.id], str(message.plan))
    conclude(hosts, findings)
    if part == "shared":
        assert_calls_were_shared(hosts, messages)

    # A permission that nothing needs would hide a later fault.
    assert {(host, step) for entry in DIFFERENCES if entry.is_run and entry.fields != TEXTS
            for host in entry.hosts for step in entry.steps if step in names} <= findings.permitted


@pytest.mark.long_only
@pytest.mark.parametrize("seed", [0, *(pytest.param(n, marks=long_only) for n in range(1, 8))])
def test_generated_handlers_and_roles(hosts, seed):
    rng, prefix = random.Random(seed), f"t{next(_trials)}"
    set_ups = [name for name in SET_UPS if name != "slow commits"]
    roles = [random_role(rng, f"twin_{prefix}_{n}", set_ups[(3 * seed + n + 2) % len(set_ups)]) for n in range(3)]
    features = ATTRIBUTES + ODDITIES
    consumers = [random_consumer(rng, f"{prefix}_c{n}", rng.choice(roles) if n >= 3 else roles[n], feature)
                 for n, feature in enumerate(features[seed % 2::2])]
    rng.choice(consumers).options["dead_letters"] = "queue"
    for consumer in [c for c in consumers if not c.takes_batches][seed // 2 % 2::2]:
        consumer.options["batch_size"] = [100, 5, 3][seed % 3]
    plans = []
    for consumer in consumers:
        for _ in range(25 if seed else 8):
            plans.append((consumer, random_plan(rng, consumer, STEPS), 1))
            if rng.random() < 0.4:
                plans.append((consumer, 2 * [["nothing"]], rng.choice([1, 2])))
    messages = numbered(prefix, plans)
    begin_trial(hosts, roles, consumers, prefix)
    deliver(hosts, messages, prefix)
    conclude(hosts, compare(hosts, messages))


def run_events(hosts, rng, set_up, names, batch_size=None):
    prefix = f"t{next(_trials)}"
    trial = Trial(hosts, rng, prefix, random_role(rng, f"twin_{prefix}", set_up), batch_size)
    for name in names:
        trial.run(name)
        if any(host.errors for host in hosts):
            hosts[0].errors.append(f"no event was run after: {name}")
            break
    conclude(hosts, trial.findings)


@long_only
@pytest.mark.parametrize("seed", range(9))
@pytest.mark.timeout(1800)
def test_what_happens_meanwhile(hosts, seed):
    """The gate's seed has one event of each kind.  The other seeds together have every event twice."""
    rng = random.Random(seed)
    set_up = ["SET role", "slow commits", "default", "SET role", "all settings", "settings of the connection",
              "serializable", "no activity tracking", "superuser"][seed]
    names = [name for name in EVENTS if name != LONG_CALL]
    if seed == 0:
        names = ["row lock", "type: renamed column, stopped", "type: renamed table, paused", "new overload",
                 "restart: SIGKILL", "read-only server"]
    else:
        names = names[seed % 4::4]
    rng.shuffle(names)
    run_events(hosts, rng, set_up, names)


@long_only
@pytest.mark.parametrize("part", range(4))
def test_what_happens_while_calls_share_transactions(hosts, part):
    names = [name for name in EVENTS if name != LONG_CALL][part::4]
    run_events(hosts, random.Random(part), "default", names, batch_size=100)


@long_only
def test_a_long_call_of_a_hidden_backend(hosts):
    run_events(hosts, random.Random(0), "SET role", [LONG_CALL])


@long_only
def test_type_changes_among_many_tables(hosts):
    for host in hosts:
        host.db.sql("CREATE SCHEMA many")
        for first in range(0, 2500, 500):
            host.db.sql("".join(f"CREATE TABLE many.t{n} (a int, b int, c int);" for n in range(first, first + 500)))
    run_events(hosts, random.Random(0), "default", [name for name in EVENTS if name.startswith("type: ALTER")])
