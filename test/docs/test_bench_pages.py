"""test/bench/page.py writes what the benchmarks measure into the pages' tables, with the terminal's ratios."""

import json
import runpy
import shutil
import subprocess
import sys

import pytest

from pages import TOP

FIGURES = runpy.run_path(str(TOP / "test/bench/figures.py"))
figure, line = FIGURES["figure"], FIGURES["line"]
PERFORMANCE = "docs/reference/performance.md"
PAGES = ["README.md", PERFORMANCE, "docs/operating/scaling.md", "test/bench/README.md"]


@pytest.fixture
def write(tmp_path):
    """A function of figures, which writes them into copies of the pages, and returns the changed lines by page."""
    for name in [*PAGES, "test/bench/page.py", "test/bench/figures.py"]:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(TOP / name, tmp_path / name)

    def changed_lines(*figures):
        (tmp_path / "run.json").write_text(json.dumps({"figures": figures}))
        subprocess.run([sys.executable, "-B", tmp_path / "test/bench/page.py", tmp_path / "run.json"], check=True)
        changed = {}
        for name in PAGES:
            old, new = ((top / name).read_text().splitlines() for top in (TOP, tmp_path))
            for before, after in zip(old, new, strict=True):
                if before != after:
                    changed.setdefault(name, []).append(after)
        return changed

    return changed_lines


@pytest.mark.parametrize("unit, ratio", [("messages/s", "2.00"), ("ms", "0.50"), ("instructions", "0.50")])
def test_the_terminal_has_the_ratio_of_the_medians_and_higher_is_better(unit, ratio):
    assert f" {ratio} x " in line(figure("case", unit, [10, 40, 60], [20, 10, 20]))


def test_each_install_has_its_cell_on_every_page_with_that_row(write):
    changed = write(figure("Plain install: Send a backlog", "messages/s", [10, 40, 60], [20, 10, 20]),
                    figure("Extension: Send a backlog", "messages/s", [1234], [2468]),
                    figure("Extension: A case that no page has", "messages/s", [1]))
    assert list(changed) == ["README.md", PERFORMANCE]
    for (row,) in changed.values():
        assert row == ("| Send a backlog | 1,200 messages/s (0.50 x) | 40 messages/s (2.0 x)"
                       " | a C publisher without a database |")


def test_a_cost_and_the_values_beside_it(write):
    beside = [figure("p95", "ms", [70]), figure("without a column", "ms", [1])]
    assert write(figure("Consume 50 a second", "% of a core", [40], [10]) | {"beside": beside}) == {
        PERFORMANCE: ["| Consume 50 a second | 40 % of a core (0.25 x) | 70 ms |"]}
