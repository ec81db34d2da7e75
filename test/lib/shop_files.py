"""The files of examples/shop, for tests that need the shop but not its roles.

Roles belong to the server, which most tests share.

May depend on: manual.py.
"""

import re

from manual import DOCS

SHOP = DOCS.parent / "examples/shop"


def without_roles(name: str) -> str:
    """The text of that file, whose consumers run as the role that defines them."""
    return re.sub(r'"run_as": "\w+"(, )?', "", (SHOP / name).read_text(encoding="utf-8"))
