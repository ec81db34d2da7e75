"""The list of permitted differences and the manual say the same."""

import pathlib

import pytest

from handler_cases import LANGUAGES, ODDITIES, STEPS
from handler_events import EVENTS
from permitted_differences import DIFFERENCES, IN_A_DRAIN, IN_CONSUMING

TOP = pathlib.Path(__file__).resolve().parents[2]


def rows(table):
    page, heading = table
    section = (TOP / page).read_text().split(f"## {heading}\n")[1].split("\n##")[0]
    return dict(line[2:].split(" | ", 1) for line in section.splitlines() if line.startswith("| ")
                and not line.startswith("| Topic |"))


@pytest.mark.parametrize("table", [IN_CONSUMING, IN_A_DRAIN], ids=["relay", "drain"])
def test_the_list_has_the_rows_of_the_manual(table):
    assert {entry.topic for entry in DIFFERENCES if entry.table == table} == set(rows(table))


def test_the_manual_states_what_an_entry_permits():
    for entry in DIFFERENCES:
        assert entry.says in rows(entry.table)[entry.topic], entry
        assert bool(entry.says) == bool(entry.hosts) == bool(entry.steps or entry.fields), entry
        assert set(entry.steps) <= {*STEPS, *ODDITIES, *LANGUAGES, *EVENTS}, entry
