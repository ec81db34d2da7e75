"""Where a null argument selects everything, no page, example or hint shows a call that could pass one."""

import re

import pytest

from pages import PAGES, REFERENCE, files, name_of, text_of

SELECTORS = {"saga_purge": ["id"], "outbox_release_all": ["exchange"],
             "replay": ["error_like", "filter", "max_messages", "deadline"]}
PURGE_OF_ONE_RUN = r"SELECT acemq\.saga_purge\('0', id\) FROM acemq\.sagas WHERE [^`;]*"
NULLABLE_SELECTOR = (r"saga_purge\('[^']*',.*|acemq\.outbox_release_all\((?!'|\)|text\)|exchange text).*"
                     r"|\b(?:ids|error_like|filter|max_messages|deadline) => (?!'|\d|ARRAY).*")


def advice():
    """(file, text) of all that users may copy from, with the strings of SQL as they are printed."""
    for path in [*PAGES, *files("monitoring/*.yaml", "examples/shop/**/*.sql", "examples/*/src/*.ts")]:
        yield name_of(path), text_of(path)
    for path in files("sql/common/*/*.sql", "sql/extension/*/*.sql", "sql/plain/*/*.sql"):
        yield name_of(path), re.sub(r"'\n\s*'", "", text_of(path)).replace("''", "'")


def test_a_selector_is_a_constant_or_comes_from_a_row():
    assert [(name, call) for name, text in advice()
            for call in re.findall(NULLABLE_SELECTOR, re.sub(PURGE_OF_ONE_RUN, "", text))] == []


@pytest.mark.parametrize("function", SELECTORS)
def test_the_entry_says_what_null_selects(function):
    entry = text_of(REFERENCE / "functions.md").split(f"\n### {function}\n")[1].split("\n##")[0]
    explained = " ".join(re.findall(r"null\s(`\w+`(?:\sor\s`\w+`)?)", entry))
    assert re.findall(r"`(\w+)`", explained) == SELECTORS[function]


@pytest.mark.extension_only("sagas")
def test_purging_a_run_twice_keeps_the_others(module_db):
    statements = [statement for _, text in advice() for statement in re.findall(PURGE_OF_ONE_RUN, text)]
    assert len(statements) >= 5
    module_db.sql("""CREATE FUNCTION nothing(data jsonb) RETURNS jsonb RETURN data;
                     SELECT acemq.saga_define('expense', '[{"name": "only", "action": "nothing"}]');
                     SELECT acemq.saga_start('expense', '{}', 'other')""")
    for statement in statements:
        run = module_db.value("SELECT acemq.saga_start('expense', '{}', 'expense-7')::text")
        module_db.sql("SELECT acemq.test_drain()")
        assert [module_db.sql(statement.replace("...", run)) for _ in range(2)] == [[(1,)], []]
        assert module_db.sql("SELECT key, state FROM acemq.sagas") == [("other", "complete")]
