"""Reads what auto_explain has logged: which statements ran, and how many rows each read from a table."""

import collections
import re

SETTINGS = {"auto_explain.log_analyze": "on", "auto_explain.log_timing": "off", "autovacuum": "off",
            "auto_explain.log_nested_statements": "on", "log_line_prefix": "%m %d <%a> "}

# `origin` is the session's application_name, the functions that were being called, and the statement.
Scan = collections.namedtuple("Scan", "origin table index rows")

_ENTRY = re.compile(r"<(.*)> LOG:  duration: .* plan:\n\tQuery Text: (.*\n(?:\t.*\n)*)"
                    r"(?:.*> CONTEXT: (.*\n(?:\t.*\n)*))?")
_NODE = re.compile(r"Scan(?: Backward)?(?: using (\w+))? on (\w+).*\(actual rows=([\d.]+) loops=(\d+)\)\n"
                   r"((?:\t +[A-Z][\w ]*: .*\n)*)")


def squeeze(text):
    return " ".join(text.split())


class PlanLog:
    """`first_columns` has, for each index of the tables to watch, the column with which it begins."""

    def __init__(self, tables, first_columns):
        self.tables, self.first_columns = tables, first_columns
        self.statements = set()
        self.scans = {}  # the plan of each

    def read(self, text):
        for application, entry, context in set(_ENTRY.findall(text)):
            statement = squeeze(entry[:entry.rfind("\n", 0, entry.find("  (cost="))])
            self.statements.add(statement)
            functions = re.findall(r'function "?(?:acemq\.)?(\w+)', context)
            for index, table, rows, loops, details in _NODE.findall(entry):
                if table not in self.tables:
                    continue
                # A bitmap scan names its index in the next node.
                bitmap = re.search(rf"Heap Scan on {table}\b.*\n{re.escape(details)}.*Index Scan on (\w+)", entry)
                index = index or (bitmap[1] if bitmap else "")
                removed = sum(map(int, re.findall(r"Rows Removed by .*: (\d+)", details)))
                rows = (float(rows) + removed) * int(loops)
                # EXPLAIN does not count the entries that such a condition skips, and that may be all of them.
                condition = re.search(r"Index Cond: (.*)", details)
                first_column = self.first_columns.get(index)
                if condition and first_column and not re.search(rf"[( ]{first_column}\b", condition[1]):
                    rows = float("inf")
                self.scans[Scan(" ".join([application, *functions, statement]), table, index, rows)] = entry
