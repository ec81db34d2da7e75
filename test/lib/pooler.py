"""PgBouncer in transaction mode, set so that a client can rely on nothing in its session."""

import re
import subprocess

import processes


def pgbouncer_version():
    text = subprocess.run(["/usr/sbin/pgbouncer", "--version"], capture_output=True, text=True, check=True).stdout
    return tuple(map(int, re.search(r"(\d+)\.(\d+)", text).groups()))


class PgBouncer:
    def __init__(self, cluster, sockets, role, resets=True, connect_query=None):
        self.user = cluster.user
        self.port = processes.free_ports(1)[0]
        self.process = None
        users = cluster.secret_file("users.txt", f'"{role}" "secret"\n')
        server = f"host={sockets} port={cluster.port}"
        if connect_query is not None:
            server += " connect_query='" + connect_query.replace("'", "''") + "'"
        self.config = cluster.secret_file("pgbouncer.ini", "\n".join([
            "[databases]", f"* = {server}", "[pgbouncer]", "listen_addr = 127.0.0.1",
            f"listen_port = {self.port}", "unix_socket_dir =", f"auth_file = {users}", "pool_mode = transaction",
            "server_round_robin = 1", f"server_reset_query_always = {int(resets)}", "server_login_retry = 1\n"]))

    def restart(self):
        self.close()
        self.process = processes.spawn(["/usr/sbin/pgbouncer", self.config], self.user, "/", self.config + ".log")

    def close(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    def environment(self):
        return {"PGHOST": "127.0.0.1", "PGPORT": str(self.port), "PGPASSWORD": "secret"}
