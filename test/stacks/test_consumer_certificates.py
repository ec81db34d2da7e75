"""With amqps://, each program of examples/consumers checks the broker's certificate."""

import contextlib
import select
import socket
import socketserver
import ssl
import threading

import pytest

import pins
from receiver_app import Receiver, each_program, send

CERTIFICATES = """
    request() { openssl req -x509 -newkey rsa:2048 -nodes -days 2 -keyout $1.key -out $1.pem -subj /CN="${@:2}"; }
    sign() { request $1 $2 -CA $3.pem -CAkey $3.key -addext subjectAltName=DNS:$2 \
                 -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth; }
    request known known -addext keyUsage=keyCertSign
    request unknown unknown -addext keyUsage=keyCertSign
    sign right localhost known
    sign wrong-name broker.invalid known
    sign unknown-authority localhost unknown
    keytool -importcert -noprompt -file known.pem -keystore known.p12 -storepass public"""


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    directory = tmp_path_factory.mktemp("certificates")
    pins.shell(CERTIFICATES, directory, pins.toolchain("java"))
    return directory


class Front(socketserver.ThreadingTCPServer):
    """Serves TLS in front of the broker."""

    daemon_threads = True

    def __init__(self, broker, certificate):
        super().__init__(("127.0.0.1", 0), self.forward)
        self.broker = broker
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(f"{certificate}.pem", f"{certificate}.key")
        self.was_trusted = self.was_left = False
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def forward(self, plain, *_):
        with (contextlib.suppress(OSError), self.tls.wrap_socket(plain, server_side=True) as client,
              socket.create_connection(("127.0.0.1", self.broker.port)) as broker):
            while data := (source := select.select([client, broker], [], [])[0][0]).recv(65536):
                self.was_trusted = True
                (broker if source is client else client).sendall(data)
        self.was_left = True


@each_program
@pytest.mark.long_only
def test_it_logs_in_only_with_the_right_name_and_authority(db, broker, consumer, certificates):
    with Receiver(db, consumer) as app:
        app.environment |= {
            "SSL_CERT_FILE": f"{certificates}/known.pem",
            "JAVA_TOOL_OPTIONS": f"-Djavax.net.ssl.trustStore={certificates}/known.p12"
                                 " -Djavax.net.ssl.trustStorePassword=public"}
        app.is_supervised = True
        send(db, 1)
        for name in "wrong-name", "unknown-authority", "right":
            with Front(broker, certificates / name) as front:
                app.environment["AMQP_URL"] = db.vhost.url(password=broker.password, scheme="amqps", host="localhost",
                                                           port=front.server_address[1])
                app.start()
                app.wait(lambda front=front: front.was_trusted or front.was_left, "it has seen the certificate")
                assert front.was_trusted == (name == "right"), name
                if front.was_trusted:
                    app.await_handled(1, 1)
                app.kill()
