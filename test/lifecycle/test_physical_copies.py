"""A physical backup is fenced, and so is a snapshot beside its original, but no server that goes on as production."""

import contextlib
import pathlib
import shutil

import psycopg2
import pytest

import managed
import processes
from checks import await_until
from cluster import Database
from consuming import await_consumer, await_effects, call, consume, effects, publish_numbers
from proxy import Proxy

pytestmark = pytest.mark.extension_only("a physical copy of the plain install has no relay of its own")
long = pytest.mark.long_only


@pytest.fixture
def shop(broker):
    broker.ensure_running()
    vhost = broker.vhost()
    with managed.new_cluster({"wal_keep_size": "256MB", "wal_log_hints": "on"}) as cluster, \
            managed.relaying_database(cluster, "shop", vhost, heartbeat="1s") as db:
        yield db
        cluster.ensure_running()
    broker.delete_vhost(vhost)


@pytest.fixture
def other():
    """A second server, without data yet."""
    cluster = managed.new_cluster({"wal_keep_size": "256MB", "wal_log_hints": "on"})
    yield cluster
    cluster.destroy()


def add_file(cluster, name):
    processes.write_file(f"{cluster.data}/{name}", "", cluster.user, 0o600)


def base_backup(original, copy):
    copy.back_up(original)
    copy.first_start()


def copy_disk(original, copy):
    original.stop("immediate")
    shutil.copytree(original.data, copy.data, dirs_exist_ok=True)
    for path in [copy.data, *pathlib.Path(copy.data).rglob("*")]:
        processes.give(path, copy.user)
    original.start()


def archive_recovery(original, copy):
    """Of a backup without a label."""
    copy_disk(original, copy)
    add_file(copy, "recovery.signal")
    copy.settings["restore_command"] = "false"
    copy.first_start()
    await_until(lambda: copy.sql("SELECT pg_is_in_recovery()") == [(False,)])


def standby_recovery(original, copy):
    """To a point in time, of a backup that has standby.signal."""
    copy.back_up(original, "-R")
    original.sql("SELECT pg_create_restore_point('before the mistake'), pg_switch_wal()")
    copy.settings.update(recovery_target_name="before the mistake", recovery_target_action="promote")
    copy.first_start()
    await_until(lambda: copy.sql("SELECT pg_is_in_recovery()") == [(False,)])


def is_fenced(cluster, name="shop"):
    return cluster.sql("SELECT acemq._is_fenced()", dbname=name)[0][0]


def await_state(cluster, state, name="shop"):
    await_until(lambda: cluster.sql("SELECT state FROM acemq.status", dbname=name) == [(state,)])


def assert_relays(db, cluster):
    """Nobody calls relay_resume()."""
    db.vhost.declare("events")
    ((sent,),) = cluster.sql("SELECT acemq.outbox_add('', 'events', '1')", dbname="shop")
    await_until(lambda: db.vhost.get("events", 60).properties.message_id == sent)
    assert not is_fenced(cluster)


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("restore", [base_backup, standby_recovery, pytest.param(archive_recovery, marks=long)])
def test_a_copy_takes_no_message_until_it_is_resumed(shop, other, restore):
    consume(shop, prefetch=1)
    await_consumer(shop, state="consuming")
    shop.close()
    restore(shop.cluster, other)
    assert is_fenced(other)
    await_state(other, "fenced")
    other.crash()
    other.start()
    await_state(other, "fenced")
    publish_numbers(shop, range(20))
    await_effects(shop, 20)

    call(shop, "relay_pause")
    shop.await_state("paused")
    with contextlib.closing(Database(other, "shop")) as copy:
        assert effects(copy) == []
        call(copy, "relay_resume")
        publish_numbers(shop, [20])
        await_effects(copy, 1)
    other.restart()
    assert_relays(shop, other)


@long
def test_each_database_of_the_backup_is_fenced_once(shop, other):
    """Also one that is closed, or that a script resumes before its worker has run.  Later installs are not."""
    names = [f"tenant{n}" for n in range(10)]
    for name in ["closed", *names]:
        shop.cluster.sql(f"CREATE DATABASE {name}")
        shop.cluster.sql("CREATE EXTENSION acemq", dbname=name)
    shop.cluster.sql("ALTER DATABASE closed ALLOW_CONNECTIONS false")
    base_backup(shop.cluster, other)
    other.sql("SELECT acemq.relay_resume()", dbname=names[-1])
    for name in names[:-1]:
        await_state(other, "fenced", name)
    other.sql("CREATE DATABASE later")
    for name in "later", "postgres":
        other.sql("CREATE EXTENSION acemq", dbname=name)
    other.restart()
    other.sql("ALTER DATABASE closed ALLOW_CONNECTIONS true")
    await_state(other, "fenced", "closed")
    assert [name for name in (names[0], names[-1], "later", "postgres") if is_fenced(other, name)] == [names[0]]


def test_a_crash_a_restart_a_failover_and_a_rewind_fence_nothing(shop, other):
    first = shop.cluster
    shop.close()
    first.crash()
    first.start()
    assert_relays(shop, first)
    first.restart()
    assert_relays(shop, first)

    other.copy_of(first)
    other.promote()
    first.sql("CREATE TABLE diverged ()")
    first.stop()
    assert_relays(shop, other)

    other.sql("CHECKPOINT")
    first.run("pg_rewind", "-D", first.data, "-R", "--no-sync",
              f"--source-server=host={other.sockets} port={other.port} user=postgres")
    assert pathlib.Path(first.data, "backup_label").exists()
    first.first_start()
    other.stop()
    first.promote()
    assert_relays(shop, first)


@long
def test_a_standby_is_no_copy_although_a_tool_has_loaded_the_library_before(shop, other):
    other.back_up(shop.cluster)
    other.run("postgres", "-D", other.data, "-C", "shared_memory_size")
    assert list(pathlib.Path(other.data).glob("*acemq_restored"))
    add_file(other, "standby.signal")
    other.first_start()
    shop.close()
    shop.cluster.stop()
    other.promote()
    assert_relays(shop, other)


@long
def test_a_target_timeline_makes_no_copy(shop, other):
    other.settings.update(recovery_target_timeline="latest", recovery_target_time="")
    other.copy_of(shop.cluster)
    shop.close()
    shop.cluster.stop()
    other.promote()
    assert_relays(shop, other)


@long
def test_a_standby_is_no_copy_although_it_has_inherited_a_target(shop, other):
    """PostgreSQL refuses to promote it before the target is removed."""
    other.settings["recovery_target_name"] = "of an earlier restore"
    other.copy_of(shop.cluster)
    assert not is_fenced(other)
    shop.close()
    shop.cluster.stop()
    with contextlib.suppress(psycopg2.Error):
        other.sql("SELECT pg_promote(wait => false)")
    other.process.wait(60)
    assert "recovery ended before configured recovery target was reached" in other.log_since()
    del other.settings["recovery_target_name"]
    other.first_start()
    if other.sql("SELECT pg_is_in_recovery()") == [(True,)]:
        other.promote()
    assert_relays(shop, other)


# ---- disk snapshots ----

def await_presence(db, count=1):
    """So many relays hold their exclusive queues."""
    counting = ('length([1 || {resource, _, _, <<"acemq.witness.", _/binary>>} <- '
                f'rabbit_amqqueue:list_names(<<"{db.vhost.name}">>)])')
    await_until(lambda: int(db.vhost.broker.eval(counting)) == count, interval=0.2)


def move(cluster):
    """To another port, as if the disk had been attached to another machine."""
    cluster.crash()
    cluster.first_start()


@pytest.mark.long_only
def test_a_snapshot_beside_its_original_takes_no_message(shop, other):
    consume(shop, prefetch=1)
    await_consumer(shop, state="consuming")
    copy_disk(shop.cluster, other)
    assert_relays(shop, shop.cluster)
    other.first_start()
    other.sql("SELECT acemq.outbox_add('', 'events', '\"of the copy\"')", dbname="shop")
    publish_numbers(shop, range(10))
    await_state(other, "fenced")
    publish_numbers(shop, range(10, 20))
    await_effects(shop, 20)
    assert shop.vhost.count("events") == 0
    assert not is_fenced(shop.cluster)
    assert "its original is connected to the broker" in other.log_since()


@long
def test_a_resumed_snapshot_and_its_original_never_fence_each_other(shop, other):
    await_presence(shop)
    copy_disk(shop.cluster, other)
    await_presence(shop)
    other.first_start()
    await_state(other, "fenced")
    other.restart()
    await_state(other, "fenced")
    other.sql("SELECT acemq.relay_resume()", dbname="shop")
    await_presence(shop, 2)
    for cluster in other, shop.cluster:
        move(cluster)
        assert_relays(shop, cluster)


@long
def test_a_snapshot_waits_for_a_broker_that_is_down(shop, other):
    """The original reconnects at about the same time."""
    with Proxy(shop.vhost.broker.port) as proxy:
        shop.configure(url=shop.vhost.url(port=proxy.port))
        proxy.shut()
        copy_disk(shop.cluster, other)
        other.first_start()
        for cluster in other, shop.cluster:
            await_state(cluster, "disconnected")
        proxy.open()
        await_state(other, "fenced")
        assert_relays(shop, shop.cluster)


@long
@pytest.mark.parametrize("restart", [move, lambda cluster: cluster.restart("immediate")], ids=["moved", "in place"])
def test_the_dead_connection_of_a_server_does_not_fence_it(shop, other, restart):
    """Afterwards the server holds the queue again, so its snapshots are still fenced."""
    with Proxy(shop.vhost.broker.port) as proxy:
        shop.configure(url=shop.vhost.url(port=proxy.port), heartbeat="2s")
        await_presence(shop)
        proxy.link("relay").vanish()
        restart(shop.cluster)
        assert_relays(shop, shop.cluster)
        copy_disk(shop.cluster, other)
        await_presence(shop)
        other.first_start()
        await_state(other, "fenced")


@long
def test_a_moved_server_waits_for_the_heartbeat_of_its_url(shop):
    """The broker keeps the dead connection for ten seconds or more, and the setting has one second."""
    with Proxy(shop.vhost.broker.port) as proxy:
        shop.configure(url=shop.vhost.url(port=proxy.port) + "?heartbeat=6")
        await_presence(shop)
        proxy.link("relay").vanish()
        move(shop.cluster)
        assert_relays(shop, shop.cluster)


@long
def test_a_snapshot_with_a_broker_of_its_own_is_not_fenced(shop, other, broker):
    staging = broker.vhost()
    await_presence(shop)
    with shop.relay_stopped():
        copy_disk(shop.cluster, other)
    await_presence(shop)
    other.first_start()
    with contextlib.closing(Database(other, "shop")) as copy:
        copy.vhost = staging
        copy.configure(url=staging.url(), relay=None)
        assert_relays(copy, other)
    broker.delete_vhost(staging)


@long
def test_a_moved_server_sends_although_it_may_not_declare_the_queue(shop):
    broker = shop.vhost.broker
    broker.ctl("set_permissions", "-p", shop.vhost.name, "acemq", "^events$", ".*", ".*")
    move(shop.cluster)
    assert_relays(shop, shop.cluster)
    assert shop.status()["reconnects"] <= 1
