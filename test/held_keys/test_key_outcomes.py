"""What a person has to do when a message of an ordered consumer is bad, and what goes on without one."""

import json

import pytest

from checks import await_empty_outbox, await_until
from consuming import await_consumer, call, consumer
from doctor import await_clean_doctor

pytestmark = pytest.mark.both_installs

# An order's steps are appended to its row, so the row shows their sequence.
SHOP = """
    CREATE TABLE orders (consumer text, id integer, steps text, PRIMARY KEY (consumer, id));
    CREATE TABLE trouble (consumer text, condition text, id integer);
    CREATE FUNCTION bill(m acemq.message) RETURNS acemq.ack LANGUAGE plpgsql AS $$
    DECLARE
        condition constant text := (
            SELECT t.condition FROM public.trouble t
            WHERE consumer = m.queue
              AND (id IS NULL OR id = m.payload['order']::int AND m.payload ->> 'step' = 'charged'));
    BEGIN
        IF condition = 'declined' THEN
            RAISE 'the card was declined';
        ELSIF condition = 'tomorrow' THEN
            RETURN acemq.postpone('1 day');
        END IF;
        INSERT INTO public.orders AS o VALUES (m.queue, m.payload['order']::int, m.payload ->> 'step')
        ON CONFLICT (consumer, id) DO UPDATE SET steps = o.steps || ' ' || excluded.steps;
        RETURN NULL;
    END $$;
    SELECT acemq.declare_exchange('shop', 'fanout')
"""
STEPS = "placed charged refunded"


def open_shop(db, *names, **options):
    db.sql(SHOP)
    for name in names:
        db.sql("SELECT acemq.declare_queue(%(name)s), acemq.bind(%(name)s, 'shop')", {"name": name})
        call(db, "consumer_define", name, name, "bill", json.dumps({"ordered_by": "payload:order", **options}))
    call(db, "topology_wait", "60 s")


def send(db, count):
    db.sql("""SELECT count(acemq.outbox_add('shop', '', jsonb_build_object('order', n, 'step', step),
                                            ordering_key => 'k'))
              FROM (SELECT * FROM string_to_table(%s, ' ') WITH ORDINALITY s (step, place), generate_series(1, %s) n
                    ORDER BY place, n) messages""", (STEPS, count))
    await_empty_outbox(db)


def orders(db, name="billing"):
    return dict(db.sql("SELECT id, steps FROM orders WHERE consumer = %s", (name,)))


def await_finished(db, count, name="billing"):
    query = "SELECT count(*) FROM orders WHERE (consumer, steps) = (%s, %s)"
    await_until(lambda: db.value(query, (name, STEPS)) == count, 60 + count / 50,
                lambda: f"{count} orders, not {db.value(query, (name, STEPS))}: {consumer(db, name)}")


def await_rows(db, query, rows):
    await_until(lambda: db.sql(query) == rows, what=lambda: f"{rows}, not {db.sql(query)}")


@pytest.mark.quick
def test_one_bad_order_needs_one_call_and_the_others_none(db, by_size):
    count = by_size(gate=50, release=10_000, long=10_000)
    open_shop(db, "billing")
    db.sql("INSERT INTO trouble VALUES ('billing', 'declined', 17)")
    send(db, count)
    await_finished(db, count - 1)
    await_rows(db, "SELECT ordering_key, held, error FROM acemq.dead_letters",
               [("17", 1, "exhausted 1 attempt: the card was declined")])
    assert orders(db)[17] == "placed"
    assert '"17"' in await_consumer(db, "billing", state="consuming", in_flight=0)["problem"]

    db.sql("DELETE FROM trouble")
    assert db.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters") == [(True,)]
    await_finished(db, count)
    await_rows(db, "SELECT id FROM acemq.dead_letter", [])


def test_retrying_its_group_undoes_a_release_that_fails_every_message(db, by_size):
    """The consumer `intact` gets the same messages.  With over 10,000 orders, the other one has stopped by then."""
    count = by_size(gate=30, release=11_000, long=11_000)
    open_shop(db, "billing", "intact", concurrency=2)
    db.sql("INSERT INTO trouble VALUES ('billing', 'declined', NULL)")
    send(db, count)
    await_finished(db, count, "intact")
    if count > 10_000:
        await_consumer(db, "billing", wait=600, state="stopped")
    else:
        await_rows(db, "SELECT count(*), sum(held) FROM acemq.dead_letters", [(count, 2 * count)])
    assert orders(db) == {}

    call(db, "consumer_pause", "billing")
    await_consumer(db, "billing", state="paused", in_flight=0)
    db.sql("DELETE FROM trouble")
    [(group,)] = db.sql("SELECT error_group FROM acemq.dead_letter_groups")
    db.sql("SELECT count(acemq.dead_letter_retry(id)) FROM acemq.dead_letters WHERE error_group = %s", (group,))
    call(db, "consumer_resume", "billing")
    await_finished(db, count)
    assert orders(db) == orders(db, "intact")
    await_rows(db, "SELECT id FROM acemq.dead_letter", [])
    await_consumer(db, "billing", state="consuming", problem=None)


@pytest.mark.long_only
def test_a_postponement_of_a_day_delays_only_its_key(db):
    open_shop(db, "billing")
    db.sql("INSERT INTO trouble VALUES ('billing', 'tomorrow', 2)")
    send(db, 3)
    await_finished(db, 2)
    waiting = "SELECT payload ->> 'step', due_at > now() + '23 h', attempts FROM acemq.held_messages ORDER BY id"
    await_rows(db, waiting, [("charged", True, 0), ("refunded", None, 0)])
    await_consumer(db, "billing", state="consuming", problem=None, in_flight=0)
    await_clean_doctor(db)

    # The time is kept in the row, so the day can pass while no relay runs.
    with db.relay_stopped():
        db.sql("DELETE FROM trouble; UPDATE acemq.dead_letter SET due_at = due_at - interval '23:59:59'")
    await_finished(db, 3)
