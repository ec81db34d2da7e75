#!/usr/bin/env python3
"""Compare runs of test/bench/run, and write their figures into the tables of the pages.

    test/bench/page.py first.json second.json

A figure goes into each row that has its name in the first cell.  If the name begins with "Extension: " or
"Plain install: ", the rest names the row, and the figure goes into that install's column.  The values of its `beside`
go into the next cells.  A ratio on which the runs differ by more than 15 % is written as a range.
"""

import argparse
import collections
import json
import pathlib
import re
import statistics
from collections.abc import Sequence

TOP = pathlib.Path(__file__).resolve().parents[2]
PAGES = [TOP / "README.md", TOP / "docs/reference/performance.md", TOP / "docs/operating/scaling.md",
         TOP / "test/bench/README.md"]
INSTALLS = ["Extension", "Plain install"]  # in the order of their columns
AGREEMENT = 1.15


def rounded(value, digits=2):
    value = float(f"{value:.{digits}g}")
    return f"{value:,.0f}" if value >= 10 else f"{value:#.{digits}g}"


def ratio_text(ratios: tuple[float, ...]) -> str:
    if max(ratios) > AGREEMENT * min(ratios):
        return f"{rounded(min(ratios))} to {rounded(max(ratios))} x"
    return f"{rounded(statistics.mean(ratios))} x"


def value_text(figures: Sequence[dict]) -> str:
    unit = figures[0]["unit"]
    value = statistics.mean(figure["value"] for figure in figures)
    return f"{rounded(value, 3 if unit == 'instructions' else 2)} {unit}"


def replace_cells(page: pathlib.Path, name: str, cells: list[str]) -> bool:
    """Cells for which the table has no column are left out."""
    install, _, case = name.rpartition(": ")
    first = INSTALLS.index(install) if install in INSTALLS else 0

    def replaced(row: re.Match[str]) -> str:
        old = [cell.strip() for cell in row[1].split("|")]
        new = old[:first] + cells + old[first + len(cells):]
        return f"| {case} |" + "".join(f" {cell} |" if cell else " |" for cell in new[:len(old)])

    text, found = re.subn(rf"^\| {re.escape(case)} \|(.*)\|$", replaced, page.read_text(), flags=re.M)
    page.write_text(text)
    return found > 0


def write(runs):
    """Replace the cells that the runs have measured, and print them."""
    by_name = collections.defaultdict(list)
    for run in runs:
        for figure in run["figures"]:
            by_name[figure["name"]].append(figure)
    for name, figures in by_name.items():
        ratios = ", ".join(map(ratio_text, zip(*(figure["ratios"] for figure in figures))))
        cells = [value_text(figures) + (f" ({ratios})" if ratios else ""),
                 *map(value_text, zip(*(figure.get("beside", []) for figure in figures)))]
        pages = [page for page in PAGES if replace_cells(page, name, cells)]
        print(f"{name:60} {', '.join(cells)}{'' if pages else '  not on a page'}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("runs", nargs="+", type=pathlib.Path, help="files that test/bench/run --json has written")
    write([json.loads(path.read_text()) for path in parser.parse_args().runs])


if __name__ == "__main__":
    main()
