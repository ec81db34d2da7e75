"""The code blocks of the manual, for tests that run them as they are printed."""

import pathlib
import re

DOCS = pathlib.Path(__file__).resolve().parents[2] / "docs"

# One pattern for both, so that a comment in a block is not taken for a heading.
_HEADING_OR_BLOCK = re.compile(r"^(#+) ([^\n]*)|^ *```(\w*)([^\n]*)\n(.*?)^ *```", re.M | re.S)


def page_named(name):
    """The path of the only page with this file name, in whichever folder of docs/."""
    (page,) = DOCS.glob(f"*/{name}")
    return page


def code_blocks(page, language=None, heading=None, containing="", marked=True):
    """The texts of a page's blocks, in order.  `page` is absolute, or relative to docs/.

    `language` can list alternatives, as in "js|yaml".  A heading includes the sections below it.
    marked=False leaves out the blocks with a marker after their language, such as "sql wait".
    """
    found, around = [], {}
    parts = _HEADING_OR_BLOCK.findall((DOCS / page).read_text(encoding="utf-8"))
    for level, title, its_language, marker, text in parts:
        if level:
            around = {outer: around[outer] for outer in around if len(outer) < len(level)} | {level: title}
        elif language is None or its_language in language.split("|"):
            if heading in (None, *around.values()) and containing in text and (marked or not marker):
                found.append(text)
    assert found, f"{page} has no block with {language=}, {heading=}, {containing=}"
    return found


def code_block(page, language=None, heading=None, containing=""):
    """The only such block."""
    first, *others = code_blocks(page, language, heading, containing)
    assert not others, f"{page} has several blocks with {language=}, {heading=}, {containing=}"
    return first


def printed_files(page, *names):
    """The blocks whose first line is a comment with one of these file names, by name."""
    by_name = {text.partition("\n")[0].partition(" ")[2]: text for text in code_blocks(page)}
    return {name: by_name[name] for name in names}


def edited(text, old, new):
    """Like str.replace, but fails if the manual no longer has the old text."""
    assert old in text, f"{old!r} is not in:\n{text}"
    return text.replace(old, new)
