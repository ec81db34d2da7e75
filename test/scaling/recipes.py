"""The examples of the manual that need more than one plain server."""

from manual import code_blocks


def recipe(heading, page="how-to/scaling.md"):
    """The first code block under a heading."""
    return code_blocks(page, heading=heading)[0]
