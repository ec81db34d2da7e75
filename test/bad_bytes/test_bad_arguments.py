"""G7: whatever bytes or text a public function gets, it returns or raises an ordinary error.

The catalog says which functions take such arguments, and example_calls.py has to have a call of each.  One argument at
a time is replaced by a spoiled one.
"""

import contextlib

import psycopg2
import pytest

from cluster import fetch
from example_calls import EXAMPLES, EXTENSION_STATE, ROWS, STATE, VALUES
from spoiling import MB, SCHEMA, in_both_encodings, order, spoiled

pytestmark = pytest.mark.both_installs

FUNCTIONS = """
SELECT proname, CASE prokind WHEN 'p' THEN 'CALL' ELSE 'SELECT' END,
       json_object_agg(name, format_type(type, NULL) ORDER BY n)
FROM pg_proc p, unnest(coalesce(proallargtypes, proargtypes::oid[]), proargnames, proargmodes)
                WITH ORDINALITY a (type, name, mode, n)
WHERE pronamespace = 'acemq'::regnamespace AND proname !~ '^_' AND coalesce(mode, 'i') IN ('i', 'b', 'v')
GROUP BY p.oid ORDER BY 1, p.oid
"""

SPOILABLE = {"bytea", "text", "name", "json", "jsonb", "anyelement"}

# The arguments that get parsed, with a good value of each.  They meet every spoiler, and the others a few.
DOCUMENTS = {"payload": order, "payloads": order, "body": order, "value": order,
             "definition": lambda size: SCHEMA.encode() + b" " * size}

# The examples send with the routing key q, which is then the type.  A schema applies only to a body labelled as JSON.
AS_JSON = {"content_type": "'application/json'"}
RAW_AS_JSON = {"properties": """'{"content_type": "application/json", "type": "q"}'"""}


def literal(session, data, to):
    """The expression for these bytes as a value of that type.  A driver sends no text with a zero or invalid byte."""
    is_array = to.endswith("[]")
    value = data if to.startswith("bytea") else data.decode(errors="replace").replace("\0", "\x01")
    if session.get_parameter_status("server_encoding") == "LATIN1" and isinstance(value, str):
        value = value.encode("latin-1", errors="replace").decode("latin-1")
    return session.cursor().mogrify("ARRAY[%s, %s]" if is_array else "%s", [value] * (1 + is_array)).decode()


def statement_of(function, verb, types, arguments):
    cast = {name: "text" if to == "anyelement" else to for name, to in types.items()}
    named = (f'"{name}" => ({value})' + ("" if cast[name].startswith("any") else f"::{cast[name]}")
             for name, value in arguments.items())
    return f"{verb} acemq.{function}({', '.join(named)})"


def example_of(function, types, values):
    arguments = dict(zip(types, (argument.format(**values) for argument in EXAMPLES[function].arguments)))
    labels = RAW_AS_JSON if function == "outbox_add_raw" else AS_JSON
    return {**{name: label for name, label in labels.items() if name in types}, **arguments}


def good_value(session, name, to, example):
    """That of the example, as bytes."""
    if name in example and to in ("text", "name", "json", "jsonb"):
        try:
            return fetch(session, f"SELECT ({example[name]})::text")[0][0].encode()
        finally:
            session.rollback()
    return order() if to.startswith("json") else b"word"


def outcome(session, statement):
    """The SQLSTATE, or None.  A lost connection raises an error."""
    try:
        fetch(session, statement)
        return None
    except psycopg2.Error as error:
        if session.closed or error.pgcode is None:
            raise
        return error.pgcode
    finally:
        if not session.closed:
            session.rollback()


def prepare(db, with_schema):
    """Returns the values that the examples name."""
    db.configure(relay="off", outbox_retention="1d")
    db.vhost.declare("real.dlq")
    # The functions for tests refuse a database in which acemq-relay has been seen.
    db.sql(STATE + ("DELETE FROM acemq.relays;" if db.is_plain else EXTENSION_STATE) + ROWS)
    if with_schema:
        db.sql("SELECT acemq.schema_register('q', 'json-schema', %s)", (SCHEMA,))
    return {name: db.value(f"SELECT quote_literal(({query}))") for name, query in VALUES.items()}


def try_all(db, with_schema, inputs_of):
    """Calls each function with the inputs of each of its arguments.  Returns the SQLSTATEs that came."""
    values, states, wrong = prepare(db, with_schema), set(), []
    with contextlib.closing(db.connect(options="-c statement_timeout=120s -c client_min_messages=error")) as session:
        for function, verb, types in db.sql(FUNCTIONS):
            for name, to in types.items():
                if to.removesuffix("[]") not in SPOILABLE:
                    continue
                example = example_of(function, types, values)
                for spoiler, data in inputs_of(name, good_value(session, name, to, example)):
                    case = f"{function}({name} {to}): {spoiler}, {len(data)} bytes"
                    statement = statement_of(function, verb, types, {**example, name: literal(session, data, to)})
                    try:
                        state = outcome(session, f"{EXAMPLES[function].before}; {statement}")
                    except psycopg2.Error as error:
                        pytest.fail(f"{case}: {error}")
                    states.add(state)
                    if state is not None and state.startswith(("XX", "57014")):
                        wrong.append(f"{case}: {state}")
    assert not wrong, "\n".join(wrong)
    return states


@in_both_encodings
@pytest.mark.parametrize("with_schema", [pytest.param(False, id="no schema", marks=pytest.mark.long_only),
                                         pytest.param(True, id="schema")])
def test_small_arguments(watched, with_schema, rng, by_size):
    def inputs_of(name, good):
        if name in DOCUMENTS:
            return spoiled(DOCUMENTS[name](0), rng)
        return spoiled(good, rng, by_size(gate=2, release=None, long=None))

    assert {None, "22023", "22P02"} <= try_all(watched, with_schema, inputs_of)


@in_both_encodings
@pytest.mark.long_only
@pytest.mark.parametrize("with_schema", [False, True], ids=["no schema", "schema"])
def test_large_arguments(watched, with_schema, rng, long_run):
    def inputs_of(name, good):
        if name in DOCUMENTS:
            return [case for size, count in ((MB, 4), (12 * MB, 1))
                    for case in spoiled(DOCUMENTS[name](size), rng, None if long_run else count)]
        return spoiled((good or b"x") * (MB // len(good or b"x")), rng, 3 if long_run else 1)

    assert {None, "22023"} <= try_all(watched, with_schema, inputs_of)


@in_both_encodings
@pytest.mark.parametrize("spoil", [lambda good: b"\0\0\0\0\x01" + good, lambda good: good.decode().encode("utf-16")],
                         ids=["prefix", "UTF-16"])
def test_a_large_body_with_a_zero_byte(watched, spoil):
    """Without the sanitizer, only an overrun that leaves the process's memory shows."""
    watched.sql("SELECT acemq.schema_register('q', 'json-schema', %s)", (SCHEMA,))
    with contextlib.closing(watched.connect()) as session:
        body = literal(session, spoil(order(4 * MB)), "bytea")
        state = outcome(session, f"SELECT acemq.outbox_add_bytes('', 'q', {body}, content_type => 'application/json')")
    assert state == "22023"
