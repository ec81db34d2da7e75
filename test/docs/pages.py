"""The pages of the documentation, and what can be taken out of them.

May depend on: manual.py.
"""

import collections
import pathlib
import re

from manual import page_named

TOP = pathlib.Path(__file__).parents[2]


def files(*patterns):
    """The files that match. A pattern without a match is a failure: its check would pass unseen."""
    found = []
    for pattern in patterns:
        matches = sorted(TOP.glob(pattern))
        assert matches, f"no file matches {pattern}"
        found += matches
    return found


PAGES = files("README.md", "CONTRIBUTING.md", "[a-z]*/*.md", "[a-z]*/[a-z]*/*.md")

# info: what is behind the opening fence; line: number of the first line of text.
Block = collections.namedtuple("Block", "info line lines end")

REFERENCE = TOP / "docs/reference"
FEATURES = ("outbox", "idempotency", "registry", "consumers", "deploys", "sagas", "views", "operating")
SHOP = TOP / "examples/shop"


def name_of(page):
    return str(page.relative_to(TOP))


def text_of(page):
    return page.read_text(encoding="utf-8")


def blocks(page):
    """The fenced blocks, in order.  end: number of the line with the closing fence."""
    found = []
    opened = None
    for number, line in enumerate(text_of(page).splitlines(), start=1):
        fence = re.match(r"\s*```\s*(.*?)\s*$", line)
        if fence is None:
            if opened:
                opened.lines.append(line)
        elif opened:
            found.append(opened._replace(end=number))
            opened = None
        else:
            opened = Block(fence.group(1), number + 1, [], None)
    assert opened is None, f"{name_of(page)}: the block of line {opened.line} is not closed"
    return found


def is_run(block):
    return block.info in ("sql", "sql wait", "sql fails")


def is_for_managed_servers(page):
    return not re.search(r"^\*Managed servers: no\b", text_of(page), re.M)


def is_in_extension_section(page, block):
    """Whether the block's section, or one around it, begins with *Extension only."""
    above = "\n".join(text_of(page).splitlines()[:block.line])
    around = {}
    for level, mark in re.findall(r"^(##+) .*\n\n(\*Extension only)?", above, re.M):
        around = {outer: around[outer] for outer in around if len(outer) < len(level)} | {level: mark}
    return any(around.values())


def blocks_for(page, install):
    """The SQL blocks that a reader with this install runs, without the install's name in their info."""
    found = [block._replace(info=block.info.removesuffix(f" {install}")) for block in blocks(page)]
    if install == "plain":
        found = [block for block in found if is_for_managed_servers(page) and not is_in_extension_section(page, block)]
    return [block for block in found if is_run(block)]


def prose(page):
    """The page without its blocks."""
    return re.sub(r"^\s*```.*?^\s*```[^\n]*$", "", text_of(page), flags=re.M | re.S)


def manual():
    """The prose of all pages."""
    return "\n".join(prose(page) for page in PAGES)


def program(page, language, containing=""):
    (found,) = [block for block in blocks(page_named(page))
                if block.info == language and containing in "\n".join(block.lines)]
    return "\n".join(found.lines)
