"""The functions that a role may call, and the statement that makes the example call of each."""

from example_calls import EXAMPLES

# Each row has the first three arguments of statement_of().
FUNCTIONS = """
SELECT proname, ARRAY(SELECT CASE WHEN typtype <> 'p' THEN format_type(t.oid, NULL) END
                      FROM unnest(proargtypes) WITH ORDINALITY a (oid, n) JOIN pg_type t USING (oid) ORDER BY n),
       CASE WHEN prorettype = 'trigger'::regtype THEN 'trigger' WHEN prokind = 'p' THEN 'CALL' ELSE 'SELECT' END
FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace AND has_function_privilege(%s, oid, 'EXECUTE')
 AND obj_description(oid, 'pg_proc') <> 'internal: a placeholder for older dumps'  -- it only raises an error
ORDER BY 1, 2
"""


def statement_of(name: str, types: list[str | None], kind: str, values: dict[str, str]) -> str:
    arguments = [argument.format(**values) for argument in EXAMPLES[name].arguments]
    if kind == "trigger":
        return (f"CREATE TEMPORARY TABLE changed (id integer PRIMARY KEY); CREATE TRIGGER t AFTER INSERT ON changed"
                f" FOR EACH ROW EXECUTE FUNCTION acemq.{name}({', '.join(arguments)}); INSERT INTO changed VALUES (1)")
    assert len(arguments) <= len(types), name
    cast = [f"({argument})::{to}" if to else argument for argument, to in zip(arguments, types)]
    return f"{kind} acemq.{name}({', '.join(cast)})"
