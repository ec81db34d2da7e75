"""Reads test/long.txt, the list of slow tests that the gate leaves out."""

import pathlib

TESTS = pathlib.Path(__file__).resolve().parent.parent


def entries():
    return {line for line in (TESTS / "long.txt").read_text().splitlines() if line and not line.startswith("#")}


def names_of(item):
    """The entries that would select a pytest item."""
    file = f"{item.path.parent.name}/{item.path.name}"
    return {file, f"{file}::{item.originalname}"}
