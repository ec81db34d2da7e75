"""A published view whose rows all depend on one parent, for the tests of upgrades."""

import json

from checks import await_until

# A refresh compares 1,000 ids in a page.
ROWS = 2100

TABLES = """
    CREATE TABLE rates (id int PRIMARY KEY, rate int);
    CREATE TABLE orders (id int PRIMARY KEY, rate_id int, total int);
    CREATE VIEW priced AS SELECT o.id, total * rate AS price FROM orders o JOIN rates r ON r.id = rate_id;
    GRANT ALL ON rates, orders, priced TO PUBLIC;
    INSERT INTO rates VALUES (1, 1);"""
ORDERS = "INSERT INTO orders SELECT n, 1, n FROM generate_series({}, {}) n;"
QUERIES = json.dumps({"orders": "SELECT changed.id", "rates": "SELECT id FROM orders WHERE rate_id = changed.id"})
CHANGE_VIEW = """
    CREATE OR REPLACE VIEW priced AS
    SELECT o.id, -total * rate AS price FROM orders o JOIN rates r ON r.id = rate_id;"""
DIFF = "SELECT * FROM acemq.state_diff('x', 'order', 'priced')"
REFRESH = "SELECT acemq.state_refresh('x', 'order');"
CONSUMER = "state:x:order:1"


def define(run_as=None):
    role = f", run_as => '{run_as}'" if run_as else ""
    return f"SELECT acemq.state_define('x', 'order', 'priced', '{QUERIES}'{role});"


def without_triggers(statements):
    return f"SET session_replication_role = replica; {statements}; RESET session_replication_role;"


def await_exact_copy(db, collector):
    """Wait until the subscriber has the rows of the view."""
    def differences():
        bodies = sorted((json.loads(message.body) for message in collector.messages), key=lambda b: b["revision"])
        last = {body["id"]: body for body in bodies}
        return {(id, body["price"]) for id, body in last.items() if not body["deleted"]} ^ rows

    rows = set(db.sql("TABLE priced"))
    await_until(lambda: not differences(), 120,
                lambda: f"{len(differences())} differences; {db.sql('SELECT to_jsonb(c) FROM acemq.consumers c')}", 0.1)
    assert db.sql(DIFF) == []
    assert db.sql("TABLE acemq.dead_letters") == []
