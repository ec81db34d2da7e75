"""A saga whose third step fails."""

from consuming import WAIT, call


def start_saga(db, before, compensation):
    """`before` is SQL for the starting transaction, and `compensation` that of the first step, as JSON."""
    db.sql("""CREATE FUNCTION work(jsonb) RETURNS void LANGUAGE sql AS '';
              CREATE FUNCTION fail(jsonb) RETURNS void LANGUAGE plpgsql AS $$ BEGIN RAISE 'no'; END $$""")
    call(db, "saga_define", "s", f"""[{{"name": "a", "action": "work", "compensation": {compensation}}},
                                      {{"name": "b", "action": "work"}}, {{"name": "c", "action": "fail"}}]""")
    call(db, "topology_wait", f"{WAIT} s")
    db.sql(f"{before} SELECT acemq.saga_start('s', '{{}}')")
