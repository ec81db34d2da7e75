"""A call that has waited for a migration's lock does not commit with the old code."""

import json

import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, await_consumer, call, calls, consume, publish_all, publish_numbers

pytestmark = pytest.mark.both_installs

HANDLER = '''"it's $f$ \\ one"'''
FORMS = {
    "single": ("jsonb", "void", {}),
    "array": ("jsonb[]", "void", {}),
    "shared": ("jsonb", "void", {"batch_size": 10}),
    "responder": ("jsonb", "jsonb", {"mode": "serve"}),
}
IN_THE_GATE = [("single", "read committed", "handler"), ("array", "repeatable read", "callee")]
CASES = [pytest.param(*case, marks=[] if case in IN_THE_GATE else [pytest.mark.long_only])
         for case in [*((form, level, "handler") for form in FORMS for level in ("read committed", "serializable")),
                      ("single", "read committed", "callee"), IN_THE_GATE[1]]]


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("form, isolation, replaced", CASES)
@pytest.mark.sampled
def test_amounts_are_converted_to_cents(db, form, isolation, replaced):
    argument, result, options = FORMS[form]

    def code(name, factor):
        payloads = "unnest(p)" if argument.endswith("[]") else "(SELECT p) one"
        return f"""CREATE OR REPLACE FUNCTION {name}(p {argument}) RETURNS {result} LANGUAGE plpgsql AS $$ BEGIN
                       INSERT INTO public.amounts SELECT 2 * {factor} FROM {payloads};
                       {"RETURN p;" if result == "jsonb" else ""}
                   END $$;"""

    writer = HANDLER if replaced == "handler" else "callee"
    db.vhost.declare("q")
    db.vhost.declare("answers")
    db.sql(f"""ALTER DATABASE {db.name} SET default_transaction_isolation = '{isolation}';
               CREATE TABLE amounts (amount integer); GRANT ALL ON amounts TO PUBLIC; {code(writer, 1)}""")
    if replaced == "callee":
        db.sql(f"""CREATE FUNCTION {HANDLER}(p {argument}) RETURNS void LANGUAGE plpgsql
                   AS 'BEGIN PERFORM public.callee(p); END'""")
    call(db, "consumer_define", "q", "q", HANDLER, json.dumps(options))
    await_consumer(db, state="consuming")

    migration = db.connect()
    fetch(migration, "LOCK amounts")
    publish_all(db, [({"n": n}, {"message_id": f"m{n}", "reply_to": "answers"}) for n in range(10)])
    await_until(lambda: db.sql("SELECT 1 FROM pg_locks WHERE relation = 'amounts'::regclass"
                               " AND waitstart < clock_timestamp() - interval '20 ms'"), WAIT)
    fetch(migration, "UPDATE amounts SET amount = amount * 100;" + code(writer, 100))
    migration.commit()
    await_consumer(db, acked=10, retried=0, dead_lettered=0)
    assert db.sql("TABLE amounts") == [(200,)] * 10


@pytest.mark.long_only
def test_a_migration_that_was_rolled_back_repeats_nothing(db):
    consume(db, "PERFORM pg_sleep(0.02);")
    db.sql("BEGIN; ALTER FUNCTION handle_q COST 5; ROLLBACK")
    publish_numbers(db, range(3))
    await_consumer(db, acked=3)
    assert calls(db) == 3
