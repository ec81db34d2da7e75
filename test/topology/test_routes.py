"""A message waits for the repeated declarations on its own route, and an unbind for the bindings that overlap it."""

import contextlib
import itertools
import json
import random
import re

import pika
import pytest

from checks import await_until
from cluster import fetch
from doctor import await_clean_doctor
from either_relay import SWEEP, WAIT
from unavailable import unavailable

MIGRATION = """SELECT acemq.declare_exchange('orders', unroutable => 'drop');
               SELECT acemq.declare_queue('q' || n, 'classic', false), acemq.bind('q' || n, 'orders', n || '.*')
               FROM generate_series(1, %d) n;"""


def random_pattern(chosen):
    return ".".join(chosen.choices(["a", "b", "*", "#"], k=chosen.randrange(5)))


def matches(pattern, words):
    regex = "".join({"*": "[a-z];", "#": "([a-z];)*"}.get(word, word + ";") for word in pattern.split(".") if word)
    return re.fullmatch(regex, "".join(word + ";" for word in words)) is not None


@pytest.mark.long_only
def test_patterns_overlap_if_some_key_matches_both(db, long_run):
    """If there is such a key, there is one of at most six words of the two patterns."""
    chosen = random.Random(1)
    pairs = [(random_pattern(chosen), random_pattern(chosen)) for _ in range(20000 if long_run else 2000)]
    keys = [words for length in range(7) for words in itertools.product("ab", repeat=length)]
    matched = {pattern: {key for key in keys if matches(pattern, key)} for pattern in set(itertools.chain(*pairs))}
    found = db.sql("""SELECT p ->> 0, p ->> 1, acemq._bindings_overlap(
                                 jsonb_build_object('exchange', 'amq.topic', 'routing_key', p ->> 0),
                                 jsonb_build_object('exchange', 'amq.topic', 'routing_key', p ->> 1))
                      FROM jsonb_array_elements(%s) p""", (json.dumps(pairs),))
    assert [(a, b) for a, b, overlap in found if overlap != bool(matched[a] & matched[b])] == []
    assert len(pairs) / 4 < sum(overlap for _, _, overlap in found) < len(pairs) * 3 / 4


def test_an_unbind_is_held_only_by_a_binding_that_overlaps(site):
    cases = {  # exchange: its type, the old binding, the refused one, whether that holds the unbind
        "unrelated": ("topic", "'order.placed'", "'invoice.*'", False),
        "wider": ("topic", "'order.placed'", "'#.placed'", True),
        "crossing": ("topic", "'order.*'", "'*.placed'", True),
        "shorter": ("topic", "'order.*.#'", "'*'", False),
        "literal": ("direct", "'order.placed'", "'order.*'", False),
        "keyless": ("fanout", "'a'", "'b'", True),
        "other_value": ("headers", """'', '{"v": 1}'""", """'', '{"v": 2}'""", False),
        "other_header": ("headers", """'', '{"v": 1}'""", """'', '{"w": 2}'""", True)}
    site.sql("SELECT acemq.declare_queue('old', 'classic', false)")
    for exchange, (kind, old, refused, _) in cases.items():
        site.sql(f"""SELECT acemq.declare_exchange('{exchange}', '{kind}'), acemq.bind('old', '{exchange}', {old}),
                            acemq.bind('missing', '{exchange}', {refused})""")
    site.start()
    await_until(lambda: not site.sql("SELECT FROM acemq.topology WHERE state = 'pending'"), 60)
    site.sql("SELECT " + ", ".join(f"acemq.unbind('old', '{exchange}', {case[1]})" for exchange, case in cases.items()))

    def unbinds():
        return dict(site.sql("SELECT definition ->> 'exchange', state FROM acemq.topology"
                             " WHERE definition ->> 'queue' = 'old'"))

    await_until(lambda: unbinds() == {exchange: "refused" for exchange, case in cases.items() if case[3]}, 60, unbinds)


@pytest.mark.long_only
def test_declaring_again_restores_a_queue_of_a_large_topology(site, long_run):
    migration = MIGRATION % (100 if long_run else 40)
    site.sql(migration)
    site.start()
    site.sql(WAIT)
    order = "SELECT acemq.outbox_add('orders', '39.placed', '1');"
    for transactions in [[migration + order], [order + migration], [migration, order],
                         ["SELECT acemq.declare_queue('q39', 'classic', false)", order],
                         ["SELECT acemq.bind('q39', 'orders', '39.*')", order],
                         ["SET TRANSACTION ISOLATION LEVEL SERIALIZABLE;" + migration + order]]:
        site.vhost.delete("q39")
        for transaction in transactions:
            site.sql(transaction)
        site.sql(SWEEP)
        assert site.vhost.count("q39") == 1, transactions


@pytest.mark.long_only
def test_a_message_waits_for_no_other_repeated_declaration(site):
    """The broker answers no request about the first queue."""
    site.sql(MIGRATION % 3)
    site.start(io_timeout="60s")
    site.sql(WAIT)
    hanging = site.proxy.rule("to_broker", "queue.declare", action="hold", who="topology")
    site.sql("SELECT acemq.declare_queue('q1', 'classic', false), acemq.outbox_add('', 'q1', '1')")
    hanging.wait(60)
    site.sql("SELECT acemq.outbox_add('orders', '2.placed', '2')")
    assert site.vhost.get("q2", 30).body == b"2" and site.vhost.count("q1") == 0
    site.proxy.link("topology").cut()
    assert site.vhost.get("q1", 60).body == b"1"


@pytest.mark.long_only
def test_a_message_asks_only_for_its_own_route(site):
    """All queues are declared again, and the broker answers only for one."""
    site.sql(MIGRATION % 9)
    site.start(io_timeout="60s")
    site.sql(WAIT)
    site.vhost.delete("q9")
    others = site.proxy.rule("to_broker", "queue.declare", action="hold", who="topology")
    others.hits = lambda pipe, frame: (pipe.link.who == "topology" and frame.name == "queue.declare"
                                       and b"q9" not in frame.data)
    site.sql(MIGRATION % 9 + "SELECT acemq.outbox_add('orders', '9.placed', '1')")
    site.sql("SELECT acemq.outbox_sweep('30 s')")
    assert site.vhost.count("q9") == 1
    others.wait(60)


@pytest.mark.long_only
def test_repeating_before_each_message_does_not_starve_the_lane(site):
    site.sql(MIGRATION % 2)
    site.start()
    site.sql(WAIT)
    sent = 0
    with contextlib.closing(site.connect(autocommit=True)) as session, site.vhost.collect("q1") as collector:
        def send_until_enough_have_arrived():
            nonlocal sent
            sent += 1
            fetch(session, "SELECT acemq.declare_queue('q1', 'classic', false),"
                           " acemq.outbox_add('orders', '1.a', to_jsonb(%s))", (sent,))
            return len(collector.messages) >= 100

        await_until(send_until_enough_have_arrived, 60, interval=0)
        assert [int(message.body) for message in collector.wait(sent, 60)] == list(range(1, sent + 1))
    await_until(lambda: not site.sql("SELECT FROM acemq.declaration_repeat"), 90)


def test_repeats_neither_wait_nor_pile_up(db):
    # A relay that is starting takes the repeats so far even during a pause, and the next ones get rows of their own.
    db.sql(MIGRATION % 2)
    db.sql(WAIT)
    db.sql("SELECT acemq.relay_pause()")
    db.await_state("paused")
    with contextlib.closing(db.connect()) as session:
        fetch(session, MIGRATION % 2)
        db.sql("SET lock_timeout = '1 s'")
        for _ in range(5):
            db.sql(MIGRATION % 2)
    assert db.value("SELECT count(*) FROM acemq.declaration_repeat") == 5
    db.sql("BEGIN READ ONLY; SELECT acemq.declare_queue('q1', 'classic', false); COMMIT")


@pytest.mark.long_only
@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long_only) for seed in range(2, 12))])
@pytest.mark.sampled
def test_a_queue_gets_every_message_that_the_broker_would_route_to_it(site, seed):
    """The broker says which messages those are.  Of those that come straight from a topic exchange, no others wait."""
    chosen = random.Random(seed)
    statements = ["acemq.declare_queue('target', 'classic', false)", "acemq.declare_queue('all', 'classic', false)",
                  "acemq.declare_exchange('topic')", "acemq.bind('all', 'topic', '#')",
                  """acemq.declare_exchange('lost', 'direct', '{"alternate-exchange": "topic"}')""",
                  "acemq.declare_exchange('last', 'fanout')", "acemq.bind('target', 'last')"]
    for _ in range(2):
        pattern = f"{random_pattern(chosen)}.a.{random_pattern(chosen) or 'b'}".lstrip(".")
        statements += [f"acemq.bind('target', 'topic', '{pattern}')"]
    exchanges = {f"x{n}": chosen.choice(["topic", "direct", "fanout"]) for n in range(4)}
    for name, kind in exchanges.items():
        statements += [f"acemq.declare_exchange('{name}', '{kind}', unroutable => 'drop')"]
        for _ in range(2):
            destination = chosen.choice([*exchanges, "topic", "last"])
            statements += [f"acemq.bind_exchange('{destination}', '{name}', '{random_pattern(chosen)}')"]
    site.sql("SELECT " + ", ".join(statements))
    site.start()
    site.sql(WAIT)

    def key():
        return ".".join(chosen.choices("ab", k=chosen.randrange(6)))

    messages = [(chosen.choice(["topic", "topic", "lost", *exchanges]), key(), {"CC": [key()]} if n % 7 == 0 else None)
                for n in range(150)] + [("last", "", None), ("topic", "", None)]
    with site.vhost.channel() as channel:
        channel.tx_select()
        for n, (exchange, routing_key, headers) in enumerate(messages):
            channel.basic_publish(exchange, routing_key, str(n), pika.BasicProperties(headers=headers))
        channel.tx_commit()
    expected = {int(message.body) for message in site.vhost.drain("target")}
    free = {n for n, (exchange, _, headers) in enumerate(messages) if exchange == "topic" and not headers} - expected
    assert expected and free

    def waiting():
        return {int(n) for (n,) in site.sql("SELECT ordering_key FROM acemq.outbox")}

    with unavailable(site.vhost, "target"):
        site.sql("""SELECT acemq.declare_queue('target', 'classic', false);
                    SELECT acemq.outbox_add(m ->> 0, m ->> 1, to_jsonb(n - 1), headers => nullif(m -> 2, 'null'),
                                            ordering_key => (n - 1)::text)
                    FROM jsonb_array_elements(%s) WITH ORDINALITY AS messages (m, n)""", (json.dumps(messages),))
        await_until(lambda: not waiting() & free, 60, lambda: [messages[n] for n in waiting() & free])
    await_until(lambda: not waiting(), 60)
    assert {int(message.body) for message in site.vhost.drain("target")} == expected
    await_clean_doctor(site)
