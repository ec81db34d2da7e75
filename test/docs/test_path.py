"""The path to production is the same on the guide's last page and in the index."""

import re

from pages import TOP, text_of

LAST_PAGE = TOP / "docs/guide/10-production.md"
SPECIAL_CASES = "\n## Special cases\n"


def pages_in_table(page, heading):
    section = text_of(page).split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return [(page.parent / path).resolve() for path in re.findall(r"\]\(([^)#]+)", section.partition("\n|")[2])]


def test_the_index_has_the_same_path_and_its_pages_mark_their_special_cases():
    path = pages_in_table(LAST_PAGE, "The path to production")
    assert path == pages_in_table(TOP / "docs/README.md", "What most users need")
    assert [page.stem for page in path if SPECIAL_CASES not in text_of(page)] == ["guarantees"]
