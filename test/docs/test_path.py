"""The path to production, which the guide's last page lists, stays short."""

import re

import pytest

from pages import TOP, files, name_of, text_of

LAST_PAGE = TOP / "docs/guide/10-production.md"
SPECIAL_CASES = "\n## Special cases\n"


def pages_in_table(page, heading):
    section = text_of(page).split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return [(page.parent / path).resolve() for path in re.findall(r"\]\(([^)#]+)", section.partition("\n|")[2])]


def words_to_read(page):
    return len(text_of(page).partition(SPECIAL_CASES)[0].split())


def longest_recipe():
    """A stack's page serves several libraries, so only the longest section of these pages counts."""
    return max(len(section.split()) for page in files("docs/stacks/*.md") for section in text_of(page).split("\n## "))


def test_the_index_has_the_same_path_and_its_pages_mark_their_special_cases():
    path = pages_in_table(LAST_PAGE, "The path to production")
    assert path == pages_in_table(TOP / "docs/README.md", "What most users need")
    assert [page.stem for page in path if SPECIAL_CASES not in text_of(page)] == ["guarantees"]


@pytest.mark.parametrize("skipped", [("managed", "plain-install"), ("install",)], ids=["own", "managed"])
def test_it_has_at_most_12000_words(skipped):
    pages = [*files("README.md", "docs/guide/*.md"), *pages_in_table(LAST_PAGE, "The path to production")]
    words = {name_of(page): words_to_read(page) for page in pages if page.stem not in ("08-sagas", *skipped)}
    assert sum(words.values()) + longest_recipe() <= 12000, words
