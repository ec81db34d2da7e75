"""acemq-relay under an orchestrator or systemd: `alive`, the watchdog, signals, and finding the primary."""

import configparser
import os
import pathlib
import signal
import socket
import time

import pytest

import processes
from checks import await_until
from cluster import Cluster
from managed import Relay


def is_alive(relay):
    status = relay.call("alive").returncode
    assert status in (0, 1)
    return status == 0


@pytest.fixture
def cut_off(plain):
    """A relay that reaches neither its database nor a broker."""
    port = processes.free_ports(1)[0]
    return Relay(plain, None, PGDATABASE="missing", ACEMQ_URL=f"amqp://guest:guest@127.0.0.1:{port}")


def test_alive_needs_no_server_and_sees_a_frozen_or_dead_relay(cut_off):
    assert not is_alive(cut_off)
    with cut_off as relay:
        relay.await_log("database:")
        assert is_alive(relay) and relay.call("check").returncode == 1
        relay.process.send_signal(signal.SIGHUP)
        with relay.frozen():
            os.waitid(os.P_PID, relay.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            os.utime(relay.environment["ACEMQ_ALIVE_FILE"], (time.time() - 55,) * 2)
            assert "frozen" in relay.call("alive").stderr and not is_alive(relay)
        await_until(lambda: is_alive(relay), 60)
    assert not is_alive(relay)


@pytest.mark.long_only
@pytest.mark.timeout(240)
def test_alive_over_a_real_minute(plain, cut_off):
    """One relay is frozen, and the other only waits for a server that does not answer."""
    with socket.create_server(("127.0.0.1", 0)) as silent, cut_off as frozen, Relay(
            plain, None, PGHOST="127.0.0.1", PGPORT=str(silent.getsockname()[1]),
            ACEMQ_URL=cut_off.environment["ACEMQ_URL"]) as waiting:
        await_until(lambda: is_alive(frozen) and is_alive(waiting), 60)
        with frozen.frozen():
            end = time.monotonic() + 58
            while time.monotonic() < end:
                assert is_alive(waiting)
                time.sleep(1)
            assert not is_alive(frozen)


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("abstract", [False, True])
def test_the_watchdog_hears_from_the_loop(cut_off, abstract):
    name = os.path.join(processes.new_dir("notify"), "socket")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind("\0" + name if abstract else name)
        manager.settimeout(60)
        cut_off.environment.update(NOTIFY_SOCKET="@" + name if abstract else name, WATCHDOG_USEC="60000000")
        with cut_off:
            assert [manager.recv(100) for _ in range(2)] == [b"WATCHDOG=1"] * 2


def test_the_unit_restarts_the_relay_and_runs_it_as_the_user_of_the_package():
    debian = pathlib.Path(__file__).parents[2] / "debian"
    unit = configparser.ConfigParser()
    unit.read(debian / "acemq-relay.service")
    service = unit["Service"]
    assert (service["Restart"], service["WatchdogSec"], service.get("DynamicUser")) == ("always", "60", None)
    assert f"/nonexistent {service['User']}\n" in (debian / "acemq-relay.postinst").read_text()


@pytest.mark.long_only
def test_it_finds_the_primary_in_a_list_of_hosts(plain, vhost):
    vhost.declare("q")
    standby = Cluster(preload=None)
    try:
        standby.copy_of(plain.cluster)
        with Relay(plain, vhost, PGHOST=f"{standby.sockets},{plain.cluster.sockets}",
                   PGPORT=f"{standby.port},{plain.cluster.port}"):
            plain.sql("SELECT acemq.outbox_add('', 'q', '1')")
            assert vhost.get("q", 60).body == b"1"
    finally:
        standby.destroy()
