"""A database of an earlier release on either install, and the statement that upgrades it."""

import contextlib
import pathlib
import re
import subprocess

import pytest

from cluster import fetch
from history import COMMITS, TOP, extension_script, plain_script
from managed import OWNER, script
from prepared import prepared_database

INSTALLS = ["extension", "plain"]
RELEASES = list(COMMITS)[2:]


# Today's library reads this function to close a new install, and the scripts before 0.3.0 lack it.
OBJECTS = re.search(r"CREATE OR REPLACE FUNCTION acemq._grantable_objects.*?\$\$;",
                    (TOP / "sql/common/base/access.sql").read_text(), re.S)[0]
CLOSE = "SELECT acemq._extension_created();"


def offer(server, *releases):
    """Let the server install these releases, as they are after a restart with today's library.

    PostgreSQL creates no function whose symbol is missing.  So such a function is created with another one, which it
    then loses.
    """
    exported = subprocess.check_output(["nm", "--dynamic", "--defined-only", server.library], text=True).split()
    for release in releases:
        text = re.sub(r"'MODULE_PATHNAME',\s*'(\w+)'",
                      lambda found: found[0] if found[1] in exported else "'MODULE_PATHNAME', 'acemq_version'",
                      extension_script(release).read_text())
        if "_grantable_objects" not in text:
            text = text.replace(CLOSE, f"{OBJECTS} {CLOSE} DROP FUNCTION acemq._grantable_objects;")
        text += "\nUPDATE pg_proc SET prosrc = 'acemq_removed' WHERE prosrc = 'acemq_version' AND proname <> 'version';"
        pathlib.Path(server.extensions, f"acemq--{release}.sql").write_text(text)


@contextlib.contextmanager
def upgrading(cluster, install, release):
    """A database, a connection to it, and the statement that upgrades it."""
    def prepare(db):
        if install == "extension":
            db.sql("CREATE EXTENSION acemq VERSION %s", (release,))
        else:
            fetch(db.connect(True, user=OWNER), plain_script(release).read_text() if release else script())

    with prepared_database(cluster, "shop", f"{install} {release}", prepare, OWNER) as db:
        if install == "extension":
            yield db, db.connect(True), "ALTER EXTENSION acemq UPDATE"
        else:
            yield db, db.connect(True, user=OWNER), script()


@contextlib.contextmanager
def filling(db):
    """Lets today's library add messages and schemas to a release before 2.0.0, as that release's own library did.

    It gets empty stand-ins for what it looks up.  They must be gone before the upgrade, which creates the real ones.
    """
    if db.value("SELECT to_regclass('acemq.schema_validator')"):
        yield
        return
    db.sql("""CREATE TABLE acemq.schema_validator (subject text);
              CREATE FUNCTION acemq._schema_enforce(acemq.schema_registry, boolean) RETURNS integer RETURN 0""")
    yield
    db.sql("DROP TABLE acemq.schema_validator; DROP FUNCTION acemq._schema_enforce")


def long_only(*values):
    return pytest.param(*values, marks=pytest.mark.long_only)
