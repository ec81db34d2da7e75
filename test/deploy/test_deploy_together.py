"""Services that share a database deploy at the same time.  No broker is involved."""

import concurrent.futures
import contextlib

import pytest

from checks import await_until
from cluster import fetch
from deploying import db_without_broker, declared
from schema_releases import CENTS, schemas

db = db_without_broker
pytestmark = pytest.mark.both_installs

EXCHANGES = "declare_exchange('a')", "declare_exchange('b')"
SCHEMA = schemas(CENTS)[0]


def selects(*calls):
    return "".join(f"SELECT acemq.{call};" for call in calls)


@pytest.mark.parametrize("begun, other", [
    (["deploy_begin('one')", EXCHANGES[0]], ["deploy_begin('two')", *reversed(EXCHANGES)]),
    (["deploy_try_begin('one', 1)", SCHEMA], ["deploy_try_begin('two', 1)", *EXCHANGES, SCHEMA]),
    ([SCHEMA], ["deploy_begin('two')", *EXCHANGES, SCHEMA])], ids=["declarations", "schema", "migration"])
def test_files_that_take_what_they_share_in_another_order_do_not_deadlock(db, begun, other):
    with (contextlib.closing(db.connect()) as first, contextlib.closing(db.connect(True)) as second,
          concurrent.futures.ThreadPoolExecutor(1) as pool):
        fetch(first, selects(*begun))
        waiting = pool.submit(fetch, second, selects(*other, "deploy_end()"))
        await_until(lambda: db.value("SELECT pg_blocking_pids(%s)", (second.info.backend_pid,)))
        fetch(first, selects(*["deploy_begin('one')"] * (begun == [SCHEMA]), *EXCHANGES, "deploy_end()"))
        first.commit()
        waiting.result()
    assert declared(db) == {"a", "b"}
