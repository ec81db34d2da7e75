"""The path to production is the same on the guide's last page and in the index."""

import re

from pages import TOP, text_of

LAST_PAGE = TOP / "docs/guide/10-production.md"


def pages_in_table(page, heading):
    section = text_of(page).split(f"\n## {heading}\n")[1].split("\n## ")[0]
    paths = re.findall(r"\]\(([^)#]+)", section.partition("\n|")[2])
    return list(dict.fromkeys((page.parent / path).resolve() for path in paths))


def test_the_index_has_the_same_path():
    path = pages_in_table(LAST_PAGE, "The path to production")
    assert path
    assert path == pages_in_table(TOP / "docs/README.md", "What most users need")
