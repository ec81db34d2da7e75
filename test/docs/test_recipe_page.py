"""The recipes of the manual do what their pages say."""

import datetime
import json
import pathlib
import re
import shlex
import subprocess

import pytest

from checks import await_until
from cluster import Cluster, bin_dir
from consuming import publish_all
from managed import relaying_database
from manual import page_named
from pages import blocks
from rabbit import Broker


def block_with(text, page="scheduling"):
    (found,) = [block for block in blocks(page_named(f"{page}.md")) if text in "\n".join(block.lines)]
    return "\n".join(found.lines)


def replaced(text, written, real):
    assert written in text
    return text.replace(written, real)


def test_debouncing_misses_no_change(db):
    db.sql(block_with("CREATE TRIGGER index_later"))

    def waiting():
        return [name for (name,) in db.sql("SELECT message_id FROM acemq.outbox_pending")]

    first = waiting()
    db.sql("BEGIN; UPDATE documents SET body = 'undone'; ROLLBACK")
    assert waiting() == first

    definition = db.value("SELECT pg_get_functiondef('index_later'::regproc)")
    db.sql(replaced(definition, "'30 s'", "'100 ms'"))
    db.sql("SELECT acemq.topology_wait('1 min')")
    sent = []
    for body in ("replaces the first message", "comes too late to cancel"):
        sent.append(db.value("UPDATE documents SET body = %s; SELECT message FROM index_messages", (body,)))
        await_until(lambda: not waiting(), 30)
    assert [message.properties.message_id for message in db.vhost.drain("search", 2)] == sent
    assert len({*first, *sent}) == 3


@pytest.mark.extension_only("sagas")
def test_only_a_failed_saga_is_announced(db):
    db.sql(replaced(block_with("announce_failure", "saga-recipes"), "1 day", "1 s"))
    db.sql("""SELECT acemq.saga_signal(acemq.saga_start('checkout', '{"order": 1}'), 'approved'),
                     acemq.saga_start('checkout', '{"order": 2}')""")
    await_until(lambda: db.sql("SELECT state FROM acemq.sagas ORDER BY data") == [("complete",), ("compensated",)], 60)
    db.sql("SELECT acemq.outbox_sweep('1 min')")
    assert [json.loads(message.body) for message in db.vhost.drain("failed-orders")] == [{"order": 2}]


@pytest.mark.long_only
def test_pg_cron_sends_the_message(broker, install):
    share = subprocess.check_output([f"{bin_dir()}/pg_config", "--sharedir"], text=True).strip()
    if not pathlib.Path(share, "extension", "pg_cron.control").exists():
        pytest.skip("pg_cron is not installed")
    settings = dict(re.findall(r"^(\S+) = '?([^'\n]*)", block_with("cron.database_name"), re.M))
    preload = settings.pop("shared_preload_libraries")
    if install == "plain":
        preload = replaced(preload, "acemq, ", "")
    vhost = broker.vhost()
    with Cluster(settings, preload) as server:
        with relaying_database(server, "shop", vhost) as shop:
            shop.sql(replaced(block_with("cron.schedule"), "0 2 * * *", "* * * * *"))
            shop.sql("SELECT acemq.topology_wait('1 min')")
            message = vhost.get("reports", timeout=150)
    added = datetime.datetime.fromtimestamp(message.headers["x-acemq-first-seen"] / 1000, datetime.timezone.utc)
    yesterday = str(added.date() - datetime.timedelta(days=1))
    assert json.loads(message.body) == {"day": yesterday}
    assert message.properties.message_id == f"report-{yesterday}"


@pytest.mark.long_only
def test_a_shovel_reaches_a_broker_that_was_down(install_cluster, broker):
    enable, command = block_with("set_parameter", "sending").split("\n", 1)
    partner = broker.vhost()
    partner.declare("shipments", "orders", "order.shipped")
    with Broker(plugins=enable.split()[2:]) as own:
        vhost = own.vhost()
        command = replaced(command, "amqp://shop:password@partner.example/inbound",
                           partner.url(password=broker.password))
        command = replaced(replaced(command, "-p shop", f"-p {vhost.name}"), "amqp:///shop", f"amqp:///{vhost.name}")
        with relaying_database(install_cluster, "shovelled", vhost) as db:
            def ship(name):
                db.sql("""SELECT acemq.outbox_add('orders', 'order.shipped', '{"id": 1}', message_id => %s,
                                                  headers => '{"tenant": "acme"}')""", (name,))
                db.sql("SELECT acemq.outbox_sweep('1 min')")

            db.sql(block_with("'to-partner'", "sending"))
            db.sql("SELECT acemq.topology_wait('1 min')")
            own.ctl(*shlex.split(command)[1:])
            ship("first")
            message = partner.get("shipments", timeout=60)
            assert (message.routing_key, message.properties.message_id) == ("order.shipped", "first")
            assert (message.headers["x-acemq-id"], message.headers["tenant"]) == ("first", "acme")
            assert message.body == b'{"id": 1}'

            broker.stop_app()
            try:
                ship("second")
            finally:
                broker.start_app()
            await_until(lambda: "second" in [m.properties.message_id for m in partner.drain("shipments")], 90)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_an_applications_dead_letter_is_kept_and_sent_again(db):
    """Also while the outbox still has the original, whose id it would skip."""
    db.configure(outbox_retention="1d")
    db.sql(block_with("CREATE FUNCTION keep", "dead-letter-queues"))
    db.sql("""SELECT acemq.outbox_add('', 'thumbnails', '{"n": 7}', message_id => 'own', type => 'resize', version => 2,
                                      correlation_id => 'c', causation_id => 'a', priority => 3, reply_to => 'r')""")
    db.sql("SELECT acemq.topology_wait('1 min')")
    for _ in range(2):
        with db.vhost.channel() as channel:
            delivery = await_until(lambda: channel.basic_get("thumbnails")[0], 60)
            channel.basic_reject(delivery.delivery_tag, requeue=False)
        await_until(lambda: db.sql("SELECT payload FROM failed_thumbnails") == [({"n": 7},)], 60)
        db.sql("SELECT acemq.outbox_sweep('1 min')")
        assert db.sql(block_with("WITH held", "dead-letter-queues")) == []
        db.sql(block_with("DELETE FROM acemq.outbox", "dead-letter-queues"))
        assert db.sql(block_with("WITH held", "dead-letter-queues")) == [("own",)]
    again = db.vhost.get("thumbnails", 60)
    properties = again.properties
    assert properties.message_id == "own"
    assert (again.body, again.headers["x-acemq-type"], properties.correlation_id) == (b'{"n": 7}', "resize", "c")
    assert (properties.priority, properties.reply_to, properties.content_type) == (3, "r", "application/json")
    assert (again.headers["x-acemq-version"], again.headers["x-acemq-causation"]) == (2, "a")


@pytest.mark.long_only
@pytest.mark.both_installs
def test_resending_loses_no_dead_letter_with_a_shared_or_missing_id(db):
    db.sql(block_with("CREATE FUNCTION keep", "dead-letter-queues"))
    db.sql("SELECT acemq.topology_wait('1 min')")
    ids = ["same", "same", None, None, "", "scheduled"]
    db.sql("SELECT acemq.schedule_in('1 day', '', 'thumbnails', '0', message_id => 'scheduled')")
    publish_all(db, [(b"%d" % n, {"message_id": message_id}) for n, message_id in enumerate(ids)], "thumbnails.dlq")
    await_until(lambda: db.value("SELECT count(*) FROM failed_thumbnails") == len(ids), 60)

    def resend():
        db.sql(block_with("WITH held", "dead-letter-queues"))
        return db.sql("SELECT id FROM failed_thumbnails")

    await_until(lambda: resend() == [("scheduled",)], 60)
    assert sorted(int(message.body) for message in db.vhost.drain("thumbnails", 5, 60)) == [0, 1, 2, 3, 4]
