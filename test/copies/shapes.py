"""Generated schemas with a view of many tables, and writers that take turns.

Each table hangs on an earlier one in one of the WAYS, so grandchildren, link tables and parents' parents arise by
themselves.  All columns are small integers, and no foreign key holds, so that rows often move and dangle.
"""

import contextlib
import dataclasses
import random

import psycopg2

from cluster import fetch

WAYS = ["child", "parent", "two references", "tree"]
LEVELS = ["READ COMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]
# With fewer values, one change reaches most ids, and repairs what another has missed.  A pair has as many as one.
VALUES, PAIR_VALUES = 16, 4


@dataclasses.dataclass
class Table:
    name: str
    keys: list
    columns: list  # all of them
    is_partitioned: bool = False


class Shape:
    """`tables`, the text of the `view`, and the arguments `queries` and `lists` for state_define()."""

    def __init__(self, seed):
        self.draw = random.Random(seed)
        self.tables, self.links, self.queries, self.lists = [], {}, {}, {}
        root = self._new_table()
        for way in self.draw.sample(WAYS, len(WAYS)) + self.draw.choices(WAYS, k=2):
            self._hang(self._new_table(), way, self.draw.choice(self.tables[:-1]))
        root_id = " || '/' || ".join(f"{{0}}.{key}" for key in root.keys)
        self.view = f"SELECT {root_id.format('t0')} AS id, {self._document(root, 't0')} AS document FROM {root.name} t0"
        self.view += " WHERE t0.value IS DISTINCT FROM 0"
        self._add_queries(root, root_id)
        for table in self.draw.sample(self.tables, 2):
            self.lists[table.name] = [column for column in table.columns if column != "unread"]

    def _new_table(self):
        name = self.draw.choice(["t{}", '"Table {}"']).format(len(self.tables))
        keys = self.draw.choice([["id"], ['"Id"'], ["seller", "sku"]])
        self.tables.append(Table(name, keys, [*keys, "value", "unread"], self.draw.random() < 0.3))
        self.links[name] = []
        return self.tables[-1]

    def _reference(self, holder, target):
        """Gives `holder` columns for the key of `target`.  Returns the condition for rows {holder} and {target}."""
        columns = [f"ref{len(holder.columns)}_" + key.strip('"').lower() for key in target.keys]
        holder.columns += columns
        return " AND ".join(f"{{holder}}.{column} = {{target}}.{key}" for column, key in zip(columns, target.keys))

    def _hang(self, table, way, owner):
        if way == "child":
            condition = self._reference(table, owner).format(holder="{row}", target="{owner}")
        else:
            conditions = [self._reference(owner, table) for _ in range(2 if way == "two references" else 1)]
            condition = "(" + " OR ".join(conditions).format(holder="{owner}", target="{row}") + ")"
        self.links[owner.name].append((table, condition, self._reference(table, table) if way == "tree" else None))

    def _document(self, table, alias):
        parts = [f"{alias}.{column}" for column in [*table.keys, "value"]]
        for other, condition, upward in self.links[table.name]:
            row = f"t{self.tables.index(other)}"
            source = f"{other.name} {row} WHERE {condition.format(row=row, owner=alias)}"
            if upward:
                columns = ", ".join(f"{row}.{column}" for column in other.columns if column != "unread")
                source = (f"(WITH RECURSIVE path AS (SELECT {columns} FROM {source} UNION SELECT {columns} FROM"
                          f" {other.name} {row} JOIN path ON {upward.format(holder='path', target=row)})"
                          f" TABLE path) {row}")
            document = self._document(other, row)
            parts.append(f"(SELECT jsonb_agg({document} ORDER BY {', '.join(f'{row}.{key}' for key in other.keys)})"
                         f" FROM {source})")
        return f"jsonb_build_array({', '.join(parts)})"

    def _add_queries(self, table, ids):
        """`ids` has the expression or query for the view's ids, of a row {0} of this table."""
        self.queries[table.name] = f"SELECT {ids.format('changed')}"
        for other, condition, upward in self.links[table.name]:
            owner = f"o{self.tables.index(other)}"
            found = f"{ids.format(owner)}" if table is self.tables[0] else f"found FROM_ {ids.format(owner)}"
            select, _, inner = found.partition(" FROM_ ")
            source = f"{table.name} {owner}" + (f", LATERAL (SELECT {inner}) f (found)" if inner else "")
            if upward:
                keys = ", ".join(f"{{0}}.{key}" for key in other.keys)
                source = (f"(WITH RECURSIVE below AS (SELECT {keys} UNION SELECT {keys.format('n')} FROM {other.name} n"
                          f" JOIN below ON {upward.format(holder='n', target='below')})"
                          f" TABLE below) b{owner}, {source}")
            row = f"b{owner}" if upward else "{0}"
            self._add_queries(other, f"{select} FROM {source} WHERE {condition.format(row=row, owner=owner)}")

    def create(self):
        """The tables, for the first schema of the search_path."""
        statements = []
        for n, table in enumerate(self.tables):
            definition = f"({' int, '.join(table.columns)} int, PRIMARY KEY ({', '.join(table.keys)}))"
            options = "WITH (autovacuum_enabled = off)"  # another plan could give SERIALIZABLE other conflicts
            if table.is_partitioned:
                statements.append(f"CREATE TABLE {table.name} {definition} PARTITION BY HASH ({table.keys[0]})")
                statements += [f"CREATE TABLE p{n}_{part} PARTITION OF {table.name}"
                               f" FOR VALUES WITH (MODULUS 2, REMAINDER {part}) {options}" for part in (0, 1)]
            else:
                statements.append(f"CREATE TABLE {table.name} {definition} {options}")
        return ";".join(statements)


def statement(draw, tables):
    table = draw.choice(tables)

    def value(column):
        most = PAIR_VALUES if column.endswith(("seller", "sku")) else VALUES
        return "NULL" if column not in table.keys and draw.random() < 0.05 else str(draw.randrange(most))

    row = " AND ".join(f"{key} = {value(key)}" for key in table.keys)
    column = draw.choices(table.columns, [1 if name in ("value", "unread") else 2 for name in table.columns])[0]
    insert = f"INSERT INTO {table.name} VALUES ({', '.join(map(value, table.columns))})"
    update = f"UPDATE {table.name} SET {column} = {value(column)} WHERE "
    return draw.choice([
        insert, insert + " ON CONFLICT DO NOTHING",
        insert + f" ON CONFLICT ({', '.join(table.keys)}) DO UPDATE SET {column} = excluded.{column}",
        *[update + row] * 6, update + f"value = {value('value')}",
        f"DELETE FROM {table.name} WHERE {row}"])


def fill(draw, tables):
    inserts = (statement(draw, [table]) for table in tables for _ in range(200))
    return ";".join(one for one in inserts if one.endswith("DO NOTHING"))


def schedule(draw, tables, writers=3):
    """A transaction for each writer, interleaved: pairs of a writer's number and a statement."""
    plans = []
    for _ in range(writers):
        plans.append([f"BEGIN ISOLATION LEVEL {draw.choice(LEVELS)}", "SELECT"])
        for _ in range(draw.randint(1, 3)):
            plans[-1] += ["SAVEPOINT step", statement(draw, tables),
                          "ROLLBACK TO step" if draw.random() < 0.1 else "SELECT"]
        plans[-1].append("COMMIT" if draw.random() < 0.9 else "ROLLBACK")
    turns = [number for number, plan in enumerate(plans) for _ in plan]
    return [(number, plans[number].pop(0)) for number in draw.sample(turns, len(turns))]


@contextlib.contextmanager
def writers(db, user, schema):
    """A function that runs a schedule, and returns the SQLSTATE of each step.

    Only one session runs at a time, so a statement that waits for another writer ends in 55P03.
    """
    options = f"-c search_path={schema} -c lock_timeout=250ms -c timezone=Asia/Tokyo"
    with contextlib.ExitStack() as stack:
        sessions = [stack.enter_context(contextlib.closing(db.connect(True, user=user, options=options)))
                    for _ in range(3)]

        def step(session, text):
            try:
                fetch(session, text)
            except psycopg2.Error as error:
                if text != "COMMIT":
                    fetch(session, "ROLLBACK TO step")
                return error.pgcode
            return None

        yield lambda steps: [(text, step(sessions[number], text)) for number, text in steps]
