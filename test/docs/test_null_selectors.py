"""A look-up that finds nothing gives NULL, which must not select everything."""

import re

import psycopg2
import pytest

from pages import PAGES, files, name_of, text_of

PURGE_OF_ONE_RUN = r"SELECT acemq\.saga_purge\('0', id\) FROM acemq\.sagas WHERE [^`;]*"
# The functions that remove, stop or send again.  test/request has replay() and discard(), which need a broker.
SELECTORS = [
    "outbox_release_all(NULL)", "outbox_release(NULL)", "outbox_cancel(NULL)", "outbox_discard(NULL, 'why')",
    "outbox_purge(NULL)", "outbox_resend(NULL, now(), now(), 'e')", "outbox_resend('e', NULL, now(), 'e')",
    "outbox_resend('e', now(), NULL, 'e')", "outbox_resend('e', now(), now(), 'e', NULL)", "dead_letter_retry(NULL)",
    "dead_letter_discard(NULL)", "consumer_drop(NULL)", "consumer_pause(NULL)", "consumer_resume(NULL)",
    "former_consumer_drop(NULL)", "state_purge(NULL, '0')", "state_purge('n', NULL)", "state_drop(NULL, 'n')",
    "state_drop('e', NULL)", "state_refresh(NULL, 'n')", "state_refresh('e', NULL)", "claim_check_purge(NULL)",
    "claim_check_delete(NULL)", "idempotency_forget(NULL::text)", "undeclare('queue', NULL)",
    "unbind(NULL, 'e')", "unbind('q', NULL)"]


def advice():
    """(file, text) of all that users may copy from, with the strings of SQL as they are printed."""
    for path in [*PAGES, *files("monitoring/*.yaml", "examples/shop/**/*.sql", "examples/*/src/*.ts")]:
        yield name_of(path), text_of(path)
    for path in files("sql/common/*/*.sql", "sql/extension/*/*.sql", "sql/plain/*/*.sql"):
        yield name_of(path), re.sub(r"'\n\s*'", "", text_of(path)).replace("''", "'")


@pytest.mark.both_installs
@pytest.mark.parametrize("call", SELECTORS)
def test_a_null_selector_is_refused(module_db, call):
    with pytest.raises(psycopg2.errors.NullValueNotAllowed):
        module_db.sql(f"SELECT acemq.{call}")


@pytest.mark.extension_only("sagas")
def test_purging_a_run_that_is_gone_keeps_the_others(module_db):
    statements = [statement for _, text in advice() for statement in re.findall(PURGE_OF_ONE_RUN, text)]
    assert len(statements) >= 3
    module_db.sql("""CREATE FUNCTION nothing(data jsonb) RETURNS jsonb RETURN data;
                     SELECT acemq.saga_define('expense', '[{"name": "only", "action": "nothing"}]');
                     SELECT acemq.saga_start('expense', '{}', 'other')""")
    for statement in statements:
        run = module_db.value("SELECT acemq.saga_start('expense', '{}', 'expense-7')::text")
        module_db.sql("SELECT acemq.test_drain()")
        assert [module_db.sql(statement.replace("...", run)) for _ in range(2)] == [[(1,)], []]
        assert module_db.sql("SELECT key, state FROM acemq.sagas") == [("other", "complete")]
    with pytest.raises(psycopg2.errors.NullValueNotAllowed, match='"id"'):
        module_db.sql("SELECT acemq.saga_purge('0', acemq.saga_id('expense', 'misspelt'))")
    assert module_db.value("SELECT acemq.saga_purge('0', '00000000-0000-0000-0000-000000000000')") == 0
    assert module_db.value("SELECT acemq.saga_purge('0')") == 1
