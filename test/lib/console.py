"""`acemq-relay console`, and a client for its calls.

May depend on: processes.py, checks.py, managed.py.
"""

import http.client
import json
import os
import re
import signal

import processes
from checks import await_until
from managed import program

# Roles outlive a database, and the manual's tests create on_call on the same server.
ON_CALL = "night_shift"


def as_operator(db):
    """A connection string for a role that has only the privilege set operator."""
    if not db.value("SELECT to_regrole(%s)", (ON_CALL,)):
        db.sql(f"CREATE ROLE {ON_CALL} LOGIN")
    db.sql("SELECT acemq.grant_access(%s, 'operator')", (ON_CALL,))
    return as_role(db, ON_CALL)


def as_role(db, role):
    return f"host={db.cluster.sockets} port={db.cluster.port} dbname={db.name} user={role}"


class Console:
    """The program on a free port, as a context manager."""

    def __init__(self, *dbnames, options=()):
        self.argv = [program(), "console", "--port=0", *options, *(f"--dbname={name}" for name in dbnames)]
        self.log = os.path.join(processes.new_dir("console"), "log")
        self.process = self.link = self.port = self.token = None

    def __enter__(self):
        self.process = processes.spawn(self.argv, None, "/", self.log, {"PATH": os.environ["PATH"]}, signal.SIGKILL)
        printed = await_until(lambda: re.search(r"^http://127.0.0.1:(\d+)/#token=(\w+)\n", self.logged(), re.M),
                              what=self.logged)
        self.link, self.port, self.token = printed[0].strip(), int(printed[1]), printed[2]
        return self

    def __exit__(self, *_):
        """A sanitizer's report ends the program with another status."""
        self.process.send_signal(signal.SIGINT)
        assert self.process.wait(60) == 0, self.logged()

    def logged(self):
        return processes.tail(self.log, 200)

    def request(self, method, path, body=b"", **headers):
        """The response, with its `text`.  Write "-" in a header's name as "_", and pass None to leave it out."""
        headers = {"Authorization": f"Bearer {self.token}", **headers}
        client = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        try:
            client.request(method, path, body,
                           {name.replace("_", "-"): value for name, value in headers.items() if value is not None})
            response = client.getresponse()
            response.text = response.read().decode()
            return response
        finally:
            client.close()

    def call(self, statement, *values, database=0):
        """The answer to a statement, which has either "rows" or "error"."""
        body = b"".join((value if isinstance(value, bytes) else str(value).encode()) + b"\0" for value in values)
        response = self.request("POST", f"/call/{database}/{statement}", body)
        assert response.status == 200, response.text
        return json.loads(response.text)

    def rows(self, statement, *values, database=0):
        answer = self.call(statement, *values, database=database)
        assert "rows" in answer, answer
        return answer["rows"]
