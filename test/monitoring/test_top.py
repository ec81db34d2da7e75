"""monitoring/top.sql shows all its parts to an operator, again and again."""

import os
import pathlib
import subprocess

import pytest

from consuming import await_consumer, call, consume, role

TOP_SQL = pathlib.Path(__file__).parents[2] / "monitoring/top.sql"


@pytest.mark.both_installs
def test_top(db):
    consume(db)
    call(db, "consumer_define", "lost", "no-such-queue", "handle_q")
    await_consumer(db, "lost", state="stopped")
    with role(db, "operator") as operator:
        psql = [os.path.join(db.cluster.bin, "psql"), "-XqAt", "-v", "ON_ERROR_STOP=1", "-f", TOP_SQL]
        environment = dict(os.environ, **db.cluster.environment(db.name),
                           PGOPTIONS=f"-c role={operator} -c default_transaction_read_only=on")
        with subprocess.Popen(psql, env=environment, stdout=subprocess.PIPE, text=True) as watching:
            shown = []
            for line in watching.stdout:
                shown.append(tuple(line.split("|")[:2]))
                if shown.count(("sending", db.name)) == 2:
                    break
            watching.kill()
    assert shown.count(("sending", db.name)) == 2
    assert {("consumer", "q"), ("consumer", "lost"), ("queue", "q"), ("doctor", "consumers")} <= set(shown)
