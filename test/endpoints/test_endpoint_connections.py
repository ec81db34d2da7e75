"""The relay's connections to the application, where libcurl's defaults do not suit a program that runs for months."""

import contextlib
import pathlib
import re
import shutil
import socket
import ssl
import subprocess
import threading

import pytest

from checks import await_until
from consuming import await_consumer, publish_numbers
from endpoint_app import App, Route, Server, define, endpoint_relay

pytestmark = pytest.mark.both_installs

SYSTEM_AUTHORITIES = pathlib.Path("/etc/ssl/certs/ca-certificates.crt")


def server_context(directory, name):
    """With a new certificate that is its own authority, in NAME.pem."""
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-keyout", f"{name}.key", "-out", f"{name}.pem", "-subj", f"/CN={name}",
                    "-addext", "subjectAltName=IP:127.0.0.1"], cwd=directory, check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / f"{name}.pem", directory / f"{name}.key")
    return context


def test_connections_that_the_server_has_closed_do_not_add_up(db, app, relay):
    """A server can close an idle connection just when a request leaves.  libcurl repeats a request five times."""
    answered = set()

    def close_at_the_second_request(request):
        connection = threading.current_thread()
        if connection in answered:
            return []
        answered.add(connection)
        return None

    define(db, max_attempts=1)
    app.front = close_at_the_second_request
    publish_numbers(db, range(20))
    await_consumer(db, acked=20, wait=20)
    assert [request.headers["webhook-id"] for request in app.requests[-38:]].count("check") == 0


def test_http_2_is_not_used(db, tmp_path):
    """Its one connection outlives the timeouts of its requests, even if the network has forgotten it."""
    context = server_context(tmp_path, "server")
    context.set_alpn_protocols(["h2", "http/1.1"])
    with App(context) as app, endpoint_relay(db, app, ACEMQ_ENDPOINT_CA_FILE=str(tmp_path / "server.pem")):
        define(db, state=None)
        publish_numbers(db, [1])
        await_consumer(db, acked=1, wait=20)
        assert app.connections[-1].selected_alpn_protocol() == "http/1.1"


@pytest.mark.long_only
def test_a_replaced_ca_file_is_read_again(db, tmp_path):
    server_context(tmp_path, "old")
    trusted = shutil.copy(tmp_path / "old.pem", tmp_path / "trusted.pem")
    with App(server_context(tmp_path, "new")) as app, endpoint_relay(db, app, ACEMQ_ENDPOINT_CA_FILE=str(trusted)):
        assert "certificate" in define(db, state="stopped")["problem"]
        publish_numbers(db, [1])
        shutil.copy(tmp_path / "new.pem", trusted)
        await_consumer(db, acked=1, retried=0, wait=40)


@pytest.mark.long_only
def test_failed_connections_do_not_each_parse_the_systems_authorities(db, app):
    """That takes a quarter of a second, in which the relay does nothing else."""
    def bytes_read():
        return int(re.search(r"rchar: (\d+)", pathlib.Path(f"/proc/{relay.process.pid}/io").read_text())[1])

    with socket.create_server(("127.0.0.1", 0)) as listener, \
            endpoint_relay(db, app, ACEMQ_ENDPOINT_URL=f"https://127.0.0.1:{listener.getsockname()[1]}/{{consumer}}"
                           ) as relay:
        def refuse(count):
            for _ in range(count):
                with listener.accept()[0] as connection:
                    connection.recv(65536)
                    connection.sendall(b"HTTP/1.1 400 This is not TLS\r\n\r\n")

        listener.settimeout(60)
        for name in "abcdefgh":
            define(db, name, state=None)
        refuse(2)
        before = bytes_read()
        refuse(12)
        assert bytes_read() - before < 5 * SYSTEM_AUTHORITIES.stat().st_size


@contextlib.contextmanager
def on_second_address(port):
    """Another application, on the same port of 127.0.0.2."""
    app = App()
    app.server = Server(("127.0.0.2", port), Route)
    app.server.app = app
    threading.Thread(target=app.server.serve_forever, args=(0.02,), daemon=True).start()
    try:
        yield app
    finally:
        app.stop()


@pytest.mark.long_only
@pytest.mark.parametrize("old_instance, wait", [("stops", 30), ("stays", 100)])
def test_a_name_that_gets_another_address_is_followed(db, app, tmp_path, old_instance, wait):
    hosts = tmp_path / "hosts"
    hosts.write_text("127.0.0.1 app.test\n")
    environment = {"LD_PRELOAD": "libnss_wrapper.so", "NSS_WRAPPER_HOSTS": str(hosts),
                   "ACEMQ_ENDPOINT_URL": app.url.replace("127.0.0.1", "app.test")}
    with on_second_address(app.port) as moved, endpoint_relay(db, app, **environment):
        define(db)
        publish_numbers(db, [0])
        await_consumer(db, acked=1)
        hosts.write_text("127.0.0.2 app.test\n")
        if old_instance == "stops":
            app.stop()
        numbers = iter(range(1, 1000))
        await_until(lambda: publish_numbers(db, [next(numbers)]) or moved.accepted, wait, interval=1)
