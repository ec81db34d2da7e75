"""A server that starts from a physical backup is fenced, and none that goes on as production is."""

import contextlib
import pathlib
import shutil

import pytest

import managed
import processes
from checks import await_until
from cluster import Database
from consuming import await_consumer, await_effects, call, consume, effects, publish_numbers

pytestmark = pytest.mark.extension_only("a physical copy of the plain install has no relay of its own")
long = pytest.mark.long_only


@pytest.fixture
def shop(broker):
    broker.ensure_running()
    vhost = broker.vhost()
    with managed.new_cluster({"wal_keep_size": "256MB", "wal_log_hints": "on"}) as cluster, \
            managed.relaying_database(cluster, "shop", vhost) as db:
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


def archive_recovery(original, copy):
    """Of a backup without a label."""
    original.stop()
    shutil.copytree(original.data, copy.data, dirs_exist_ok=True)
    for path in [copy.data, *pathlib.Path(copy.data).rglob("*")]:
        processes.give(path, copy.user)
    original.start()
    add_file(copy, "recovery.signal")
    copy.settings["restore_command"] = "false"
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


@pytest.mark.parametrize("restore", [base_backup, pytest.param(archive_recovery, marks=long)])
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
