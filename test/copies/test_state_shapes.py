"""G19 for state_define with views of any shape, beside writers that must not notice it."""

import random
import re

import pytest

from consuming import role
from manual import DOCS, edited
from publishing import copy_of, define, received
from shapes import Shape, Table, fill, schedule, writers


class WrongCopy(AssertionError):
    pass


def check(db, shape, seed, rounds):
    """The same writers work on the published tables, and on a twin without triggers."""
    draw, bodies = random.Random(seed), []
    rows = fill(draw, shape.tables)
    with role(db) as writer:
        for schema in ("twin", "published"):
            db.sql(f"CREATE SCHEMA {schema}; SET search_path = {schema}; SET jit = off; {shape.create()}; {rows};"
                   f"GRANT USAGE ON SCHEMA {schema} TO {writer};"
                   f"GRANT ALL ON ALL TABLES IN SCHEMA {schema} TO {writer}")
        db.sql(f"CREATE VIEW document AS {shape.view};" + define("document", shape.queries, columns=shape.lists))
        db.sql("CALL acemq.state_send_all('x', 'order', 'document')")
        with writers(db, writer, "twin") as without_triggers, writers(db, writer, "published") as with_triggers:
            for _ in range(rounds):
                steps = schedule(draw, shape.tables)
                assert with_triggers(steps) == without_triggers(steps)
                bodies += received(db)
                if copy_of(bodies) != dict(db.sql("SELECT id, row_to_json(d) FROM document d")):
                    raise WrongCopy(steps)
                assert db.sql("SELECT * FROM acemq.state_diff('x', 'order', 'document')") == []
    assert len(bodies) > rounds / 4 and db.sql("SELECT error FROM acemq.dead_letters") == []


@pytest.mark.long_only
@pytest.mark.sampled
@pytest.mark.parametrize("seed", [1, *(pytest.param(n, marks=pytest.mark.long_only) for n in range(2, 11))])
def test_a_generated_view(live_shop, by_size, seed):
    check(live_shop, Shape(seed), seed, by_size(gate=25, release=40, long=300))


class PrintedShape:
    """The tables of the page's list of queries."""

    create = Shape.create
    lists = {}
    tables = [Table(name, keys.split(), f"{keys} value {others}".split(), name == "lines") for name, keys, others in [
        ("orders", "id", "customer_id billing_id shipping_id parent_id region_id"),
        ("lines", "id", "order_id seller sku"), ("options", "id", "line_id"), ("customers", "id", "country_id"),
        ("countries", "id", ""), ("stock", "seller sku", ""), ("addresses", "id", ""), ("regions", "id", "parent_id")]]
    view = """
        SELECT id, value,
               (SELECT json_agg(json_build_array(
                           l, s, ARRAY(SELECT value FROM options WHERE line_id = l.id ORDER BY id)) ORDER BY l.id)
                FROM lines l LEFT JOIN stock s USING (seller, sku) WHERE order_id = o.id) AS lines,
               (SELECT ARRAY[c.value, n.value] FROM customers c LEFT JOIN countries n ON n.id = country_id
                WHERE c.id = customer_id) AS customer,
               ARRAY(SELECT value FROM addresses WHERE id IN (billing_id, shipping_id) ORDER BY id) AS addresses,
               ARRAY(SELECT value FROM orders WHERE parent_id = o.id ORDER BY id) AS parts,
               ARRAY(WITH RECURSIVE path AS (SELECT * FROM regions WHERE id = region_id
                                             UNION SELECT r.* FROM regions r JOIN path ON r.id = path.parent_id)
                     SELECT value FROM path ORDER BY id) AS regions
        FROM orders o"""

    def __init__(self):
        page = (DOCS / "views/copies.md").read_text()
        self.queries = dict(re.findall(r"^\| .* \| `(\w+)` \| `(.*SELECT.*)` \|$", page, re.M))
        assert self.queries.keys() == {table.name for table in self.tables}


@pytest.mark.long_only
def test_the_printed_queries(live_shop, by_size):
    check(live_shop, PrintedShape(), 1, by_size(gate=0, release=150, long=600))


@pytest.mark.long_only
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_a_copy_goes_wrong_without_the_old_keys(live_shop, seed):
    function = live_shop.value("SELECT pg_get_functiondef('acemq._state_key_pages'::regproc)")
    live_shop.sql(edited(function, """'" keys"'""", """'jsonb_build_array(" keys" -> -1)'"""))
    with pytest.raises(WrongCopy):
        check(live_shop, Shape(seed), seed, 40)
