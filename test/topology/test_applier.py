"""What messages and unbinds wait for, with either relay."""

import psycopg2
import pytest

from checks import await_empty_outbox, await_until
from either_relay import SWEEP, WAIT

OLD = """SELECT acemq.declare_exchange('orders', unroutable => 'drop'), acemq.declare_queue('old', 'classic', false),
                acemq.bind('old', 'orders', 'placed')"""
UNBIND = "SELECT acemq.unbind('old', 'orders', 'placed')"
ORDER = "SELECT acemq.outbox_add('orders', 'placed', '1')"


def bindings(db):
    return dict(db.sql("SELECT name, state FROM acemq.topology WHERE kind = 'binding'"))


def send_order(db):
    db.sql(ORDER)
    db.sql(SWEEP)


@pytest.mark.long_only
def test_an_unbind_waits_for_the_refused_bindings_that_may_replace_it(site):
    site.sql(OLD + ", acemq.bind('old', 'orders', 'paid'), acemq.bind('old', 'orders', 'sent')")
    site.start()
    site.sql(WAIT)
    # In one transaction with subtransactions, whatever the key; in another, only if the keys may overlap.
    site.sql(f"""BEGIN; SAVEPOINT a; {UNBIND}; RELEASE a; SELECT acemq.bind('new', 'orders', 'paid'); COMMIT;
                 BEGIN; SELECT acemq.unbind('old', 'orders', 'paid'), acemq.unbind('old', 'orders', 'sent'); COMMIT""")
    send_order(site)
    assert site.vhost.count("old") == 1
    assert bindings(site) == dict.fromkeys(
        ["orders -> new (paid)", "orders -> old (placed)", "orders -> old (paid)"], "refused")
    assert 'held back until binding "orders -> new (paid)" is applied: 404' in site.value(
        "SELECT error FROM acemq.topology WHERE name = 'orders -> old (placed)'")
    with pytest.raises(psycopg2.Error, match="NOT_FOUND"):
        site.sql(WAIT)
    site.vhost.declare("new")
    await_until(lambda: bindings(site) == {"orders -> new (paid)": "applied"}, 60, lambda: bindings(site))
    send_order(site)
    assert site.vhost.count("old") == 1


@pytest.mark.long_only
def test_undeclaring_the_refused_binding_frees_the_unbind(site):
    site.sql(OLD)
    site.start()
    site.sql(WAIT)
    site.sql(UNBIND + ", acemq.bind('new', 'orders', 'placed')")
    await_until(lambda: set(bindings(site).values()) == {"refused"}, 60)
    site.sql("SELECT acemq.undeclare('binding', 'orders -> new (placed)')")
    await_until(lambda: not bindings(site), 60)


@pytest.mark.long_only
def test_an_unbind_waits_for_a_binding_that_gets_no_answer(site):
    site.sql(OLD)
    site.start(io_timeout="1s")
    site.sql(WAIT)
    for _ in range(20):
        site.proxy.rule("to_broker", "queue.bind", action="hold", who="topology")
    unbound = site.proxy.rule("to_broker", "queue.unbind", action=lambda link: None)
    site.sql(UNBIND + ", acemq.declare_queue('new', 'classic', false), acemq.bind('new', 'orders', 'placed')")
    send_order(site)
    assert not unbound.fired.is_set() and site.vhost.count("old") + site.vhost.count("new") >= 1
    site.proxy.rules.clear()
    await_until(lambda: bindings(site) == {"orders -> new (placed)": "applied"}, 60, lambda: bindings(site))


def test_messages_do_not_wait_for_a_refresh(site):
    """The broker never answers its first request."""
    site.sql(OLD)
    site.start(io_timeout="60s")
    site.sql(WAIT)
    refresh = site.proxy.rule("to_broker", "exchange.declare", action="hold", who="topology")
    site.sql(OLD)
    if not site.built_in:  # only a symptom makes acemq-relay refresh
        site.sql("SELECT acemq.outbox_add('orders', 'unwanted', '0')")
    refresh.wait(60)
    held = site.proxy.link("topology")
    site.sql(ORDER)
    assert site.vhost.get("old", 30).body == b"1"
    # The rest of that refresh has the old binding, and must not bring it back.
    site.sql(UNBIND + ", acemq.declare_queue('new', 'classic', false), acemq.bind('new', 'orders', 'placed');" + ORDER)
    await_until(lambda: bindings(site).get("orders -> new (placed)") == "applied", 30)
    assert site.vhost.get("new", 30).body == b"1"
    await_until(lambda: not any(link.who == "topology" and link is not held for link in site.proxy.links), 30)
    send_order(site)
    assert (site.vhost.count("old"), site.vhost.count("new")) == (0, 1)


def test_a_deleted_dead_letter_queue_comes_back_for_its_message(site):
    site.start()
    site.sql(r"INSERT INTO acemq.outbox (exchange, routing_key, body, properties) VALUES ('', 'q.dlq', '1', '\x0000')")
    await_empty_outbox(site)
    assert site.vhost.get("q.dlq").body == b"1"
