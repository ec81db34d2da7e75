"""acemq-relay doctor, on either install."""

import subprocess

import pytest

from consuming import call, publish, role
from dead_rows import await_rows, consume_to_table
from doctor import await_clean_doctor
from managed import program

pytestmark = pytest.mark.both_installs


def test_it_prints_what_fails_and_says_so_in_its_status(db):
    def ask(user, *arguments):
        environment = {**db.cluster.environment(db.name), "PGUSER": user}
        done = subprocess.run([program(), "doctor", *arguments], env=environment, capture_output=True, text=True)
        return done.returncode, done.stdout.splitlines(), done.stderr

    consume_to_table(db, max_attempts=1)
    await_clean_doctor(db)
    with role(db, "operator") as operator:
        assert ask(operator)[:2] == (0, [])
        publish(db, {})
        await_rows(db, 1)
        call(db, "relay_pause")
        status, lines, _ = ask(operator)
        assert status == 1
        for check, detail, hint in db.sql("""SELECT "check", detail, hint FROM acemq.doctor()
                                             WHERE "check" IN ('dead letters', 'not paused')"""):
            assert lines[lines.index(f"{check}: {detail}") + 1] == f"  hint: {hint}"
            assert lines[lines.index(f"{check}: {detail}") + 2] == "  severity: warning"
        assert not any(line.startswith("identity") for line in lines)

        status, lines, log = ask(operator, "--dbname", "missing")
        assert (status, lines) == (1, []) and "does not exist" in log
    with role(db, "producer") as producer:
        status, lines, log = ask(producer)
        assert (status, lines) == (1, []) and "grant_access(role, 'operator')" in log
