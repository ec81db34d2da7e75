"""Three Patroni members and one etcd, on loopback."""

import contextlib
import http.client
import json
import os
import secrets
import signal

import psycopg2

import processes
from checks import await_until
from cluster import bin_dir, fetch

USER = processes.server_user("postgres")
ENVIRONMENT = {"PATH": "/usr/bin:/bin", "LANG": "C.UTF-8"}


class Member:
    """A Patroni and its PostgreSQL, which is not its child and outlives it."""

    def __init__(self, name, etcd_port, password, dynamic_configuration):
        self.name = name
        self.directory = processes.new_dir("patroni", USER, 0o700)
        self.log = f"{self.directory}/log"
        self.port, self.api_port = processes.free_ports(2)
        self.patroni = None
        server, api = (f"127.0.0.1:{port}" for port in (self.port, self.api_port))
        self.configuration = processes.write_file(f"{self.directory}/patroni.yml", json.dumps({
            "scope": "acemq", "name": name, "watchdog": {"mode": "off"},
            "restapi": {"listen": api, "connect_address": api},
            "etcd3": {"host": f"127.0.0.1:{etcd_port}"},
            "bootstrap": {"dcs": dynamic_configuration, "initdb": [{"encoding": "UTF8"}, "no-sync"]},
            "postgresql": {
                "listen": server, "connect_address": server, "bin_dir": bin_dir(),
                "data_dir": f"{self.directory}/data", "pgpass": f"{self.directory}/pgpass",
                "authentication": {"superuser": {"username": "postgres", "password": password},
                                   "replication": {"username": "replicator", "password": password}},
                "basebackup": {"checkpoint": "fast"},
                "parameters": {"unix_socket_directories": self.directory},
                "pg_hba": ["local all all trust", "host all,replication all 127.0.0.1/32 scram-sha-256"]}
        }), USER, 0o600)

    def start(self):
        if self.patroni is None or self.patroni.poll() is not None:
            self.patroni = processes.spawn(["patroni", self.configuration], USER, self.directory, self.log, ENVIRONMENT)

    def end_patroni(self, number=signal.SIGKILL):
        self.patroni.send_signal(number)
        self.patroni.wait(120)

    def crash(self):
        """Patroni and PostgreSQL at once, as when the host dies."""
        self.end_patroni()
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            with open(f"{self.directory}/data/postmaster.pid", encoding="ascii") as pid_file:
                pid = abs(int(pid_file.readline()))  # negative in single-user mode
            os.kill(pid, signal.SIGQUIT)
            assert not processes.wait_gone([pid], 60)

    def api(self, path, body=None):
        """Does Patroni answer with success?"""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.api_port, timeout=60)) as connection:
            try:
                connection.request("POST" if body else "GET", path, body and json.dumps(body))
                return connection.getresponse().status == 200
            except OSError:
                return False

    def connect(self):
        connection = psycopg2.connect(host=self.directory, port=self.port, user="postgres", dbname="postgres")
        connection.autocommit = True
        return contextlib.closing(connection)

    def sql(self, query, params=None):
        with self.connect() as connection:
            return fetch(connection, query, params)


def logs(members):
    return "\n".join(f"--- {member.name}\n{processes.tail(member.log, 150)}" for member in members)


def await_member(members, role):
    """The member that Patroni reports as `primary`, `sync` or `async`."""
    return await_until(lambda: next((member for member in members if member.api(f"/{role}")), None), 120,
                       lambda: f"one is {role}\n{logs(members)}", 0.3)


@contextlib.contextmanager
def patroni_cluster(dynamic_configuration):
    directory = processes.new_dir("etcd", USER, 0o700)
    ports = processes.free_ports(2)
    clients, peers = (f"http://127.0.0.1:{port}" for port in ports)
    password = secrets.token_hex(12)
    with contextlib.ExitStack() as stack:
        etcd = stack.enter_context(processes.spawn(
            ["etcd", "--listen-client-urls", clients, "--advertise-client-urls", clients, "--listen-peer-urls", peers,
             "--initial-advertise-peer-urls", peers, "--initial-cluster", f"default={peers}"],
            USER, directory, f"{directory}/log", ENVIRONMENT))
        stack.callback(etcd.kill)
        members = [Member(name, ports[0], password, dynamic_configuration) for name in "abc"]
        for member in members:
            member.start()
            stack.callback(member.crash)
        yield members
