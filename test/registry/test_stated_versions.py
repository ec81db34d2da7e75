"""schema_register_as: a file has the version that it states, however it was saved."""

import concurrent.futures
import contextlib
import itertools
import json
import pathlib
import random
import re

import pytest

from cluster import fetch
from consuming import await_lock_wait, call
from failures import error_of

pytestmark = pytest.mark.both_installs

REGISTER = "SELECT id, schema_version, definition FROM acemq.schema_register_as(%s, %s, %s, %s)"


def refusal(db, *arguments):
    return error_of(db.sql, REGISTER, arguments, with_hint=True)


def layouts(text):
    return [json.dumps({"type": "object", "default": text}, **options)
            for options in ({}, {"indent": 2}, {"indent": "\t"}, {"separators": (",", ":")})]


FILES = {"json": ("json-schema", [*layouts('é "a b" \\'), '{"default": "é \\"a b\\" \\\\", "type": "object"}']),
         "beyond jsonb": ("json-schema", layouts('\\" a b\0 \ud800\\')),
         "comments": ("avro", ['// a b\n"int"']),
         "protobuf": ("protobuf", ['syntax = "proto3";\n\nmessage M {\n  a b = 1;\n}'])}


@pytest.mark.long_only(except_every=4)
@pytest.mark.parametrize("subject", FILES)
def test_every_way_to_save_a_file_is_one_version(module_db, subject):
    kind, texts = FILES[subject]
    saved = [mark + (text + end).replace("\n", line_end) for text, mark, end, line_end
             in itertools.product(texts, ["", "\ufeff"], ["", "\n", "\n\n"], ["\n", "\r\n", "\r"])]
    random.Random(0).shuffle(saved)
    (row,) = module_db.sql(REGISTER, (subject, 2, kind, "\ufeff" + texts[0]))
    assert row[1:] == (2, texts[0])
    for text in saved:
        assert module_db.sql(REGISTER, (subject, 2, kind, text)) == [row]
        assert "Write version 2" in str(refusal(module_db, subject, 3, kind, text))
        assert "Write version 3" in str(refusal(module_db, subject, 2, kind, text.replace("a b", "ab")))


def test_a_file_that_was_registered_twice_has_both_versions(module_db):
    for text in "{}", "\ufeff{}\n":
        call(module_db, "schema_register", "twice", "json-schema", text)
    reader = module_db.connect(autocommit=True, options="-c default_transaction_read_only=on")
    assert [fetch(reader, REGISTER, ("twice", n, "json-schema", "{ }"))[0][1] for n in (1, 2)] == [1, 2]


def test_bad_input_is_refused_and_takes_no_number(module_db):
    good = dict(subject="bad", version=1, format="JSON-Schema", definition="{}")
    for argument, value, state, words in [
            *((name, None, "22004", "") for name in good), ("version", 0, "22023", ""),
            ("subject", "s" * 256, "22001", ""), ("definition", "\ufeff\r\n", "22023", "empty"),
            ("definition", " " * 2 ** 24 + "1", "54000", ""), ("definition", '{\n"a": 1,\n}', "22P02", "line 3"),
            ("definition", "```json\n{}\n```", "22P02", "line 1"), ("definition", "{\n// a\n}", "22P02", "line 2")]:
        error = refusal(module_db, *(good | {argument: value}).values())
        assert error.pgcode == state and f'"{argument}"' in str(error) and words in error.diag.message_primary
    assert module_db.sql("SELECT FROM acemq.schema_versions('bad')") == []


def test_a_compatibility_level_holds_across_a_gap(module_db):
    module_db.sql(REGISTER, ("level", 1, "avro", '"long"'))
    module_db.sql("INSERT INTO acemq.schema_compatibility VALUES ('level', 'backward')")
    assert refusal(module_db, "level", 5, "avro", '"int"').pgcode == ("0A000" if module_db.is_plain else "AQ009")


def test_only_a_compatibility_level_needs_ascending_versions(module_db):
    module_db.sql(REGISTER, ("order", 2, "avro", '"long"'))
    module_db.sql("INSERT INTO acemq.schema_compatibility VALUES ('order', 'backward')")
    error = refusal(module_db, "order", 1, "avro", '"int"')
    assert error.pgcode == "22023" and "Write version" not in str(error)
    module_db.sql("UPDATE acemq.schema_compatibility SET level = 'none' WHERE subject = 'order'")
    assert module_db.sql(REGISTER, ("order", 1, "avro", '"int"'))[0][1] == 1


def test_a_lower_version_is_not_called_the_new_latest(module_db):
    session = module_db.connect(autocommit=True)
    for version, text in (1, '// a\n"int"'), (2, '"long"'), (9, '"string"'), (3, '// a"int"'), (4, '"int"'):
        fetch(session, REGISTER, ("lower", version, "avro", text))
    assert session.notices == []


@pytest.mark.parametrize("unit, count, megabytes", [
    ("{},", 1_001_000, 400), *(pytest.param(*case, marks=pytest.mark.long_only) for case in [
        ("[],", 5_000_000, 500), ('"", ', 2_100_000, 400), ('{"a":0},', 999_000, 1000)])])
def test_a_definition_of_many_values_takes_bounded_memory(module_db, slow_steps, unit, count, megabytes):
    """It is also compared with each later version."""
    def peak_megabytes():
        return int(re.search(r"VmPeak:\s*(\d+)", status.read_text())[1]) // 1024

    subject, text = f"{unit} {count}", f"[{unit * count}1]"
    with contextlib.closing(module_db.connect(autocommit=True)) as session:
        status = pathlib.Path(f"/proc/{session.get_backend_pid()}/status")
        before = peak_megabytes()
        fetch(session, REGISTER, (subject, 1, "avro", '"int"'))
        rows = fetch(session, REGISTER, (subject, 2, "avro", text))
        if slow_steps:
            assert fetch(session, REGISTER, (subject, 2, "avro", text.replace("1]", " 1\n]"))) == rows
            assert fetch(session, REGISTER, (subject, 2, "avro", text.replace("1]", "1.0]"))) == rows
            assert fetch(session, REGISTER, (subject, 3, "avro", '"long"'))[0][1] == 3
        assert peak_megabytes() - before < megabytes


@pytest.mark.long_only
def test_size_does_not_change_which_definitions_are_the_same(module_db):
    """Each is compared with the first, once as it is, and once with two million commas in place of the star."""
    first = '{"a": [1, {"b": "*", "c": "é"}], "d": {"e": null, "f": []}}'
    same = ['{"d": {"f": [], "e": null}, "a": [1, {"c": "é", "b": "*"}]}', "\ufeff" + first.replace("1", "1.0"),
            first.replace("é", r"\u00e9"), first.replace('{"a"', '{"d": 0, "a"')]
    edits = [("1", '"1"'), ("1, ", ""), ("}]", "}, null]"), ('"c"', '"C"'), ("[]", "{}"), ("*", "*."), ('"*"', '["*"]'),
             ("}}", '}, "g": null}'), ("}}", '}, "d": 0}'), ("}}", "}"), ("é", r"\u0000")]
    for star in "*", "," * 2_000_001:
        subject = f"star {len(star)}"
        rows = module_db.sql(REGISTER, (subject, 1, "json", first.replace("*", star)))
        for text in (text.replace("*", star) for text in same):
            assert module_db.sql(REGISTER, (subject, 1, "json", text)) == rows
            assert "Write version 1" in str(refusal(module_db, subject, 2, "json", text))
        for edit in edits:
            text = first.replace(*edit).replace("*", star)
            assert "Write version 2" in str(refusal(module_db, subject, 1, "json", text)), edit


@pytest.mark.parametrize("version, text, state", [(2, "a\n", None), (2, "b", "23505"), (3, "a", "23505"),
                                                  (1, "a", "23505")])
def test_the_second_of_two_deploys_sees_the_first(module_db, version, text, state):
    subject = f"race {version} {text}"
    first, second = module_db.connect(), module_db.connect(autocommit=True, application_name="second")
    rows = fetch(first, REGISTER, (subject, 2, "text", "a"))
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(fetch, second, REGISTER, (subject, version, "text", text))
        await_lock_wait(module_db, "second")
        first.commit()
        assert waiting.exception().pgcode == state if state else waiting.result() == rows
