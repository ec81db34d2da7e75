"""The manual's calls of outbox_resend, with the slips of somebody who is on call."""

import contextlib
import itertools
import re

import pytest

from checks import await_empty_outbox, await_until
from cluster import fetch
from consuming import WAIT, await_effects, call, handler, role
from pages import program
from shop import replaced

pytestmark = pytest.mark.both_installs

BIND, RESEND, WITHDRAW = [program("resending.md", "sql", word) for word in ("acemq.bind", "outbox_resend", "'drop'")]
KEYS = ["entry.booked", "fee.card.due", "fee"]


@pytest.fixture
def sender(db):
    """Only a declaration or a release tries a failed message again, unless a test says otherwise."""
    db.configure(outbox_retention="1d", retry_delay="1h", retry_delay_max="1h")
    call(db, "declare_exchange", "entries")
    call(db, "declare_queue", "ledger", "classic", dead_letter=False)
    for key in "entry.*", "fee.#":
        call(db, "bind", "ledger", "entries", key)
    return db


def send(db, count):
    """Messages of seven ordering keys, of which every other has an id of the caller's."""
    return [message_id for (message_id,) in db.sql(
        """SELECT acemq.outbox_add('entries', (%s::text[])[1 + mod(n, 3)], to_jsonb(mod(n, 7)),
                                   ordering_key => mod(n, 7)::text,
                                   message_id => CASE mod(n, 2) WHEN 0 THEN 'own-' || gen_random_uuid() END)
           FROM generate_series(1, %s) n""", (KEYS, count))]


def arrivals(db):
    """All that the queue gets, by ordering key."""
    await_empty_outbox(db, rows="acemq.outbox_pending")
    return [m.properties.message_id for m in sorted(db.vhost.drain("ledger"), key=lambda m: m.body)]


def by_key(ids):
    return [message_id for n, message_id in sorted(enumerate(ids, 1), key=lambda pair: pair[0] % 7)]


@pytest.mark.long_only
@pytest.mark.parametrize("is_retired", [False, pytest.param(True, marks=pytest.mark.long_only)],
                         ids=["held", "retired"])
def test_messages_for_a_misspelt_exchange_can_be_withdrawn_but_not_cancelled(sender, is_retired):
    def cancelled():
        return fetch(on_call, "SELECT id FROM unnest(%s) id WHERE acemq.outbox_cancel(id)", (sent,))

    db = sender
    sent = send(db, 14 if is_retired else 210)
    assert arrivals(db) == by_key(sent)
    with role(db, "topology", "operator") as name, contextlib.closing(db.connect(autocommit=True)) as on_call:
        fetch(on_call, f"SET ROLE {name}; {BIND}")
        fetch(on_call, "BEGIN;" + replaced(RESEND, "again", "agian") + "SELECT acemq.outbox_purge('0')")
        assert cancelled() == []
        on_call.cursor().execute("COMMIT")
        failed = "SELECT count(*) FROM acemq.outbox WHERE last_error IS NOT NULL AND leased_by IS NULL"
        await_until(lambda: db.value(failed) == 7, WAIT)
        if is_retired:  # as messages without a key are
            with db.relay_stopped():
                db.sql("UPDATE acemq.outbox SET retired_at = now(), next_attempt_at = NULL WHERE published_at IS NULL")
        live = send(db, 14)
        if is_retired:  # Nothing holds these back, and a restart would repeat those that await their confirms.
            await_empty_outbox(db, rows="acemq.outbox_pending")
        # With the extension, only the row remembers across a restart that the message has arrived.
        with db.relay_stopped():
            assert cancelled() == []
        assert db.vhost.count("ledger") == 0 or is_retired
        fetch(on_call, WITHDRAW)
        assert arrivals(db) == by_key(live)
        assert db.sql("TABLE acemq.outbox_retired") == []
        assert fetch(on_call, "SELECT acemq.undeclare('exchange', 'ledger.agian')") == [(True,)]


@pytest.mark.long_only
@pytest.mark.parametrize("to_exchange", [pytest.param("ledger.again", marks=pytest.mark.long_only), "entries"])
def test_each_repetition_sends_each_message_once_and_in_order(sender, to_exchange):
    db, resend = sender, replaced(RESEND, "ledger.again", to_exchange)
    db.sql(BIND)
    sent = []
    for _ in range(3):
        sent += send(db, 21)
        assert len(arrivals(db)) == 21
        assert db.value(replaced(resend, "fee.#", "fee.#, *.booked, fee")) == len(sent)
        assert arrivals(db) == by_key(sent)

    # The first messages have left the period, in which only their earlier repetitions lie.
    db.sql("UPDATE acemq.outbox SET published_at = published_at - interval '7 h' WHERE id IN"
           " (SELECT min(id) FROM acemq.outbox WHERE message_id = ANY (%s) GROUP BY message_id)", (sent[:21],))
    db.sql(resend)
    assert arrivals(db) == by_key(sent if to_exchange == "entries" else sent[21:])


@pytest.mark.long_only
@pytest.mark.parametrize("is_in_order", [True, False])
def test_a_new_subscriber_gets_the_past_and_the_present_once(db, is_in_order):
    def send_all():
        ids = send(db, 21)
        call(db, "outbox_sweep", "1 min")
        return ids

    db.configure(outbox_retention="1d")
    db.vhost.declare("audit", "entries", "#")
    sent = send_all()
    call(db, "declare_queue", "ledger")
    for key in "entry.*", "fee.#":
        call(db, "bind", "ledger", "entries", key)
    call(db, "topology_wait", "1 min")
    sent += send_all()

    if is_in_order:
        call(db, "relay_pause")
    db.sql(BIND)
    db.sql(RESEND)
    if is_in_order:
        db.vhost.broker.ctl("purge_queue", "-p", db.vhost.name, "ledger")
        call(db, "relay_resume")
    sent += send_all()

    call(db, "consumer_define", "ledger", "ledger", handler(db))
    effects = sorted(await_effects(db, len(sent)), key=lambda effect: effect["payload"])
    handled = [effect["id"] for effect in effects]
    assert sorted(handled) == sorted(sent)
    assert (handled == by_key(sent)) == is_in_order
    assert db.vhost.count("audit") == len(sent)


def test_an_id_that_was_used_twice_stands_for_two_messages(sender):
    db = sender
    db.sql(BIND)
    for payload in "1", "2":
        db.sql("SELECT acemq.outbox_add('entries', 'fee', %s::jsonb)", (payload,))
    arrivals(db)
    db.sql("UPDATE acemq.outbox SET message_id = 'same'")
    assert db.value(RESEND) == 2


@pytest.mark.long_only
def test_each_key_that_selects_nothing_is_named(sender):
    """The next step empties the queue, so a misspelling must not pass in silence."""
    def warnings(statement):
        with contextlib.closing(sender.connect()) as session:
            fetch(session, statement)
            return re.findall(r'exchange "(.*)" in that period matches (.*)', "".join(session.notices))

    send(sender, 3)
    arrivals(sender)
    right, wrong = ["entry.*", "fee.#", "#"], ["entyr.*", "entry", "Fee", "fee.*", "%s("]
    for keys in itertools.combinations(right + wrong, 3):
        unmatched = ", ".join(f'"{key}"' for key in sorted(keys) if key in wrong)
        expected = [("entries", unmatched)] if unmatched else []
        assert warnings(replaced(RESEND, "entry.*, fee.#", ",".join(keys))) == expected
    assert warnings(replaced(RESEND, "entries", "entires")) == [("entires", '"entry.*", "fee.#"')]
