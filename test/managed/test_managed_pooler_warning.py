"""acemq-relay says when it has reached a pooler, and only then."""

import contextlib
import socket

import pytest

import processes
from checks import await_until
from consuming import WAIT, await_effects, handler, publish_numbers, role
from managed import OPERATOR, Relay
from pooler import PgBouncer

WARNING = "warning: connected through a pooler"
long_only = pytest.mark.long_only


def listening(port):
    """The relay's environment for that port, once it accepts connections."""
    def accepts():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    await_until(accepts, WAIT)
    return {"PGHOST": "127.0.0.1", "PGPORT": str(port), "PGPASSWORD": "secret"}


@contextlib.contextmanager
def running(cluster, *command):
    process = processes.spawn(command, cluster.user, "/", processes.new_dir("route") + "/log")
    try:
        yield
    finally:
        process.terminate()
        process.wait(WAIT)


@contextlib.contextmanager
def through(route, cluster, login=OPERATOR):
    """The relay's environment for a direct connection, a TCP proxy, or PgBouncer in one of its modes."""
    if route == "direct":
        yield {}
    elif route == "proxy":
        (port,) = processes.free_ports(1)
        with running(cluster, "socat", f"TCP-LISTEN:{port},bind=127.0.0.1,fork,reuseaddr",
                     f"UNIX-CONNECT:{cluster.sockets}/.s.PGSQL.{cluster.port}"):
            yield listening(port)
    else:
        with contextlib.closing(PgBouncer(cluster, cluster.sockets, login, resets=False)) as pooler:
            with open(pooler.config, "a") as config:
                config.write(f"pool_mode = {route}\n")
            pooler.restart()
            yield listening(pooler.port)


ROUTES = pytest.mark.parametrize("route, warnings", [
    ("direct", 0), pytest.param("proxy", 0, marks=long_only),
    ("transaction", 1), pytest.param("session", 1, marks=long_only)])


@long_only(except_every=3)
@ROUTES
@pytest.mark.parametrize("access", ["operator", pytest.param("consumer", marks=long_only)])
def test_check_warns_and_keeps_its_exit_status(plain, vhost, route, warnings, access):
    with role(plain, access) as login, through(route, plain.cluster, login) as environment:
        for status, fault in ((0, {}), (1, {"ACEMQ_URL": vhost.url(password="wrong")}),
                              (1, {"PGDATABASE": "postgres"})):
            done = Relay(plain, vhost, PGUSER=login, **environment, **fault).call("check")
            assert (done.returncode, done.stderr.count("warning")) == (status, warnings), done.stderr
            assert done.stderr.count(WARNING) == done.stderr.count("a role that no other client uses") == warnings
            # A gateway that replaces the cancel key cannot be told from a pooler.
            assert done.stderr.count("process id") == done.stderr.count("provider's gateway") == warnings


@long_only(except_every=3)
@ROUTES
@pytest.mark.parametrize("command", ["run", pytest.param("consume", marks=long_only)])
def test_a_process_warns_once_however_many_sessions_its_handlers_use(plain, vhost, route, warnings, command):
    plain.vhost = vhost
    vhost.declare("q")
    plain.sql("CREATE TABLE backends (pid int); GRANT ALL ON backends TO PUBLIC")
    plain.sql("SELECT acemq.grant_access(%s, 'consumer'), acemq.consumer_create('q', 'q', %s, run_as => %s,"
              " concurrency => 4)",
              (OPERATOR, handler(plain, "INSERT INTO backends VALUES (pg_backend_pid());"), OPERATOR))
    with through(route, plain.cluster) as environment, Relay(plain, vhost, command=command, **environment) as relay:
        for turn in range(3):
            plain.sql(f"CREATE TABLE migration_{turn} (n int)")  # ends the handlers' sessions
            publish_numbers(plain, range(20 * turn, 20 * turn + 20))
            await_effects(plain, 20 * turn + 20)
        assert relay.stop() == 0
    assert plain.value("SELECT count(DISTINCT pid) FROM backends") >= 3
    assert processes.tail(relay.log, 1000).count(WARNING) == warnings


@long_only
def test_a_process_that_only_sends_does_not_warn(plain, vhost):
    vhost.declare("q")
    plain.sql("SELECT acemq.outbox_add('', 'q', '1')")
    with through("transaction", plain.cluster) as environment, Relay(plain, vhost, **environment) as relay:
        vhost.get("q", WAIT)
        assert relay.stop() == 0 and WARNING not in relay.logged()


@long_only
@pytest.mark.parametrize("mode", ["raw", "streaming_replication"])
def test_check_recognises_pgpool(plain, vhost, mode):
    """Unlike PgBouncer, it tells a client the process id of its backend."""
    cluster = plain.cluster
    port, pcp_port = processes.free_ports(2)
    directory = processes.new_dir("pgpool", cluster.user)
    settings = {
        "backend_clustering_mode": mode, "backend_hostname0": cluster.sockets, "backend_port0": cluster.port,
        "listen_addresses": "127.0.0.1", "port": port, "pcp_listen_addresses": "", "pcp_port": pcp_port,
        "sr_check_user": "postgres", "pool_passwd": "", "num_init_children": 4, "pid_file_name": f"{directory}/pid",
        **dict.fromkeys(["socket_dir", "unix_socket_directories", "pcp_socket_dir", "logdir"], directory)}
    config = cluster.secret_file("pgpool.conf", "".join(f"{name} = '{value}'\n" for name, value in settings.items()))
    with running(cluster, "/usr/sbin/pgpool", "-n", "-f", config, "-F", "/dev/null"):
        done = Relay(plain, vhost, **listening(port)).call("check")
    assert (done.returncode, done.stderr.count("warning: connected through Pgpool-II")) == (0, 1), done.stderr
