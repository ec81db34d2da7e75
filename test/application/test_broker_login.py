"""URLs and password files as brokers, editors and Kubernetes hand them out."""

import os
import pathlib
import socket

import psycopg2
import pytest

import processes
from checks import await_until
from consuming import WAIT
from managed import Relay, relaying_database
from rabbit import Vhost


@pytest.fixture
def db(install_cluster, broker):
    """On both installs, the password is in a file and not in the URL."""
    broker.ensure_running()
    vhost = broker.vhost()
    with relaying_database(install_cluster, "login", vhost) as database:
        yield database
    broker.delete_vhost(vhost)


def use_password_file(db, content, mode=0o600, owner=-1):
    path = db.cluster.secret_file(f"password-{db.vhost.name}", "")
    pathlib.Path(path).write_bytes(content)
    os.chown(path, owner, -1)
    os.chmod(path, mode)
    db.configure(password_file=path)


def assert_relays(db, vhost):
    vhost.declare("login")
    sent = db.value("SELECT acemq.outbox_add('', 'login', '1')")
    db.sql("SELECT acemq.outbox_sweep('60 s')")
    assert vhost.get("login", WAIT).properties.message_id == sent
    vhost.delete("login")


def await_error(db, text, wait=WAIT):
    await_until(lambda: text in (db.status()["last_error"] or ""), wait, lambda: f"{text} in {db.status()}")


def test_heartbeat_parameter_and_trailing_newline(db, broker):
    db.configure(url=db.vhost.url() + "?heartbeat=30&connection_timeout=5000\n")
    assert_relays(db, db.vhost)
    await_until(lambda: broker.eval(
        f'list_to_tuple(lists:usort([T || [{{vhost, <<"{db.vhost.name}">>}}, {{timeout, T}}]'
        " <- rabbit_networking:connection_info_all([vhost, timeout])]))") == "{30}", WAIT, ignoring=(RuntimeError,))


def test_connection_timeout_parameter(db):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = db.vhost.url(port=silent.getsockname()[1])
        db.configure(connect_timeout="60s", url=url + "?connection_timeout=1000")
        silent.settimeout(30)
        with silent.accept()[0] as peer:
            peer.settimeout(30)
            assert peer.makefile("rb").read().startswith(b"AMQP")  # returns when the worker gives up


def test_two_slashes_are_the_default_virtual_host(db, broker):
    default = Vhost(broker, "/")
    db.configure(url=default.url().replace("%2F", "/"))
    assert_relays(db, default)


@pytest.mark.parametrize("url, cause", [
    ("amqp://u:sec,ret@h", "comma in a password as %2C"),
    ("amqp://u:sec/ret@h", "slash in a password as %2F"),
    ("amqp://u:sec?ret=1@h", "? in a password as %3F"),
    ("amqp://u:sec#ret@h", "# as %23"),
    ("amqp://u@h?channel_max=8", '"channel_max" is not supported'),
    ("amqp://u@h?heartbeat=0", '"heartbeat" is not a number of seconds from 1'),
    ("amqp://u@h?cacertfile=/ca.pem", '"cacertfile" needs amqps://'),
    ("amqps://u@h?verify=verify_none", "acemq.tls_verify"),
    ("amqps://u@h?server_name_indication=disable", '"server_name_indication" is not supported'),
])
def test_a_refused_url_names_the_cause(module_db, url, cause):
    if module_db.is_plain:
        done = Relay(module_db, None, ACEMQ_URL=url).call("check")
        assert done.returncode == 2
        said = done.stderr
    else:
        with pytest.raises(psycopg2.errors.InvalidParameterValue) as refused:
            module_db.sql("SET acemq.url = %s", (url,))
        said = str(refused.value)
    assert cause in said and "ret" not in said


@pytest.mark.needs_root
def test_a_password_file_of_root_may_be_readable_by_its_group(db, broker):
    for mode in (0o440, 0o640):
        use_password_file(db, broker.password.encode(), mode, owner=0)
        assert_relays(db, db.vhost)


@pytest.mark.extension_only("acemq-relay has no data directory")
def test_fsgroup_may_open_the_password_file_in_the_data_directory(db, broker):
    """The image keeps it there.  Kubernetes adds the group's bits at each start, and the image closes the directory."""
    path = processes.write_file(f"{db.cluster.data}/acemq.password", broker.password, db.cluster.user, 0o660)
    db.configure(password_file=path)
    assert_relays(db, db.vhost)
    os.chmod(db.cluster.data, 0o750)
    try:
        db.restart_worker(WAIT)
        await_error(db, "mode 0600")
    finally:
        os.chmod(db.cluster.data, 0o700)


@pytest.mark.long_only(except_every=3)
@pytest.mark.needs_root
@pytest.mark.parametrize("mode, owner", [(0o644, 0), (0o660, 0), (0o640, -1)])
def test_a_more_open_password_file_is_refused(db, broker, mode, owner):
    use_password_file(db, broker.password.encode(), mode, owner)
    await_error(db, "or 0640 if it is root's")


@pytest.mark.long_only
def test_password_files_from_editors(db, broker):
    use_password_file(db, f"{broker.password}\r\n".encode("utf-8-sig"))
    assert_relays(db, db.vhost)
    for content, cause in ((f"{broker.password} \n".encode(), "begins or ends with a blank"),
                           (f"\n{broker.password}\n".encode(), "first line of acemq.password_file is empty"),
                           (broker.password.encode("utf-16"), "UTF-16")):
        use_password_file(db, content)
        await_error(db, cause)
        assert broker.password not in db.status()["last_error"]


def test_a_password_file_that_cannot_be_read_is_named(db):
    empty = db.cluster.secret_file("no-password", "")
    for path, cause in (("/nowhere/at/all", "No such file"), (empty, "is empty"), (db.cluster.log, "mode 0600")):
        db.configure(password_file=path)
        await_error(db, cause)
        await_error(db, f'"{path}"')


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("scheme, setting", [("amqp", "password_file"), ("amqps", "tls_ca_file")])
def test_a_fifo_in_place_of_a_file(db, scheme, setting):
    """Nobody waits for its other end."""
    path = os.path.join(db.cluster.directory, f"fifo-{setting}")
    os.mkfifo(path, 0o600)
    processes.give(path, db.cluster.user)
    db.configure(url=db.vhost.url(scheme=scheme), **{setting: path})
    await_error(db, "regular file")
    db.await_state("disconnected")


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("setting, schemes", [
    ("tls_ca_file", ["amqp"]), pytest.param("tls_cert_file", ["amqps", "amqp"], marks=pytest.mark.long_only),
    pytest.param("tls_key_file", ["amqp"], marks=pytest.mark.long_only), (None, ["amqp", "amqp"])], ids=str)
def test_settings_that_contradict_each_other_are_not_used(db, setting, schemes):
    """A TLS file beside a URL without TLS, or two virtual hosts."""
    db.vhost.declare("events")
    url = ",".join(db.vhost.url(scheme=scheme) for scheme in schemes)
    problem = f"acemq.{setting} is set" if setting else "different virtual hosts"
    db.configure(**{"url": url, setting: "/nowhere.pem"} if setting else {"url": url + "2"})
    db.sql("SELECT acemq.outbox_add('', 'events', '1')")
    await_error(db, problem)
    if not db.is_plain:
        with pytest.raises(psycopg2.Error) as refused:
            db.sql("SELECT acemq.peek('events')")
        assert problem in refused.value.pgerror
    assert db.vhost.count("events") == 0

    db.configure(url=db.vhost.url(), **{setting: None} if setting else {})
    assert db.vhost.get("events", WAIT).body == b"1"


@pytest.mark.long_only
def test_tls_on_a_port_without(db):
    db.configure(url=db.vhost.url(scheme="amqps"))
    await_error(db, "does not speak TLS on this port")
