"""The examples of docs/how-to/scaling.md that need more than one plain server."""

import pathlib
import re

PAGE = pathlib.Path(__file__).parents[2] / "docs/how-to/scaling.md"


def recipe(heading):
    """The first code block under a heading."""
    return re.search(rf"^#+ {heading}\n.*?^```.*?\n(.*?)^```", PAGE.read_text(encoding="utf-8"), re.M | re.S)[1]
