"""A gateway in front of PostgreSQL that ends TLS, and sends records of 16 kB.  PostgreSQL's own have 8 kB."""

import contextlib
import os
import select
import socket
import socketserver
import ssl
import subprocess
import threading
from typing import Self

import processes
from cluster import Cluster

RECORD_BYTES = 16384
SSL_REQUEST_BYTES = 8
READY_FOR_QUERY = b"Z\0\0\0\5"


class Link(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        self.request.recv(SSL_REQUEST_BYTES, socket.MSG_WAITALL)
        self.request.sendall(b"S")
        with (contextlib.suppress(OSError), self.server.tls.wrap_socket(self.request, server_side=True) as client,
              socket.socket(socket.AF_UNIX) as backend):
            backend.connect(self.server.backend)
            self.relay(client, backend)

    @staticmethod
    def relay(client: socket.socket, backend: socket.socket) -> None:
        """The last record of a long answer is a full one."""
        answer = b""
        while True:
            source = select.select([client, backend], [], [])[0][0]
            data = source.recv(65536)
            if not data:
                return
            if source is client:
                backend.sendall(data)
                continue
            answer += data
            if answer[:-1].endswith(READY_FOR_QUERY):
                client.sendall(answer[:-RECORD_BYTES])
                client.sendall(answer[-RECORD_BYTES:])
                answer = b""


class TlsGateway(socketserver.ThreadingTCPServer):
    """A context manager, for logins that need no password."""

    daemon_threads = True

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(("127.0.0.1", 0), Link)
        self.port = self.server_address[1]
        self.backend = f"{cluster.sockets}/.s.PGSQL.{cluster.port}"
        identity = os.path.join(processes.new_dir("gateway"), "identity.pem")
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=gateway",
                        "-keyout", identity, "-out", identity], check=True, capture_output=True)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(identity)

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()
