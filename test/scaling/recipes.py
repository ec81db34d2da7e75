"""The examples of the manual that need more than one plain server."""

from manual import code_blocks


def recipe(heading):
    """The first code block under a heading."""
    return code_blocks("operating/scaling.md", heading=heading)[0]
