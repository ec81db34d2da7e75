#!/usr/bin/python3
"""Compare runs of test/bench/run, and write their figures into the manual and README.md here.

    test/bench/page.py first.json second.json

A figure goes into the row that has its name in the first cell.  A ratio on which the runs differ by more than 15 % is
written as a range.  The values of a figure's `beside` follow its ratios.
"""

import argparse
import collections
import json
import pathlib
import re
import statistics

TOP = pathlib.Path(__file__).resolve().parents[2]
PAGES = [TOP / "docs/reference/performance.md", TOP / "test/bench/README.md", TOP / "docs/how-to/scaling.md"]
AGREEMENT = 1.15


def rounded(value, digits=2):
    value = float(f"{value:.{digits}g}")
    return f"{value:,.0f}" if value >= 10 else f"{value:#.{digits}g}"


def ratios_of(figure: dict) -> list[float]:
    """Those of the medians, so that rows with the same baseline agree with each other."""
    return [figure["value"] / baseline for baseline in figure["baselines"]]


def ratio_cell(ratios):
    if max(ratios) > AGREEMENT * min(ratios):
        return f"{rounded(min(ratios))} to {rounded(max(ratios))} x"
    return f"{rounded(statistics.mean(ratios))} x"


def replace_row(page: pathlib.Path, name: str, cells: list[str]) -> bool:
    """A row without columns for ratios gets only the value."""
    def replaced(row: re.Match[str]) -> str:
        return f"| {name} | {' | '.join(cells[:row[1].count('|')])} |"

    text, found = re.subn(rf"^\| {re.escape(name)} \|((?:[^|\n]*\|){{1,{len(cells)}}})",
                          replaced, page.read_text(), flags=re.M)
    page.write_text(text)
    return found > 0


def write(runs):
    """Replace the value and the ratios of each row that the runs have measured, and print the runs' ratios."""
    by_name = collections.defaultdict(list)
    for run in runs:
        for figure in run["figures"]:
            by_name[figure["name"]].append(figure)
    for name, figures in by_name.items():
        unit = figures[0]["unit"]
        columns = list(zip(*map(ratios_of, figures)))
        value = rounded(statistics.mean(figure["value"] for figure in figures), 3 if unit == "instructions" else 2)
        cells = [f"{value} {unit}", *map(ratio_cell, columns)]
        for beside in zip(*(figure.get("beside", []) for figure in figures)):
            cells.append(f"{rounded(statistics.mean(figure['value'] for figure in beside))} {beside[0]['unit']}")
        found = any(replace_row(page, name, cells) for page in PAGES)
        compared = "".join(f"  {' '.join(f'{r:5.2f}' for r in ratios)} ({max(ratios) / min(ratios) - 1:3.0%} apart)"
                           for ratios in columns)
        print(f"{name:52}{compared}{'' if found else '  not on the page'}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("runs", nargs="+", type=pathlib.Path, help="files that test/bench/run --json has written")
    write([json.loads(path.read_text()) for path in parser.parse_args().runs])


if __name__ == "__main__":
    main()
