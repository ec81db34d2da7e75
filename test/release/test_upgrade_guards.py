"""The guards of 3.0.0 become the rule that a consumer takes what its file can read.

The upgrade makes no message wait that 3.0.0 handles, and ends no protection without a warning.  So the verdicts of
3.0.0 are the oracle, for every consumer, version and payload of several histories.
"""

import contextlib
import dataclasses
import json
import re

import pytest

from cluster import fetch
from failures import error_of
from make_dump import client
from managed import OWNER, plain_database, script
from upgrades import upgrading

pytestmark = pytest.mark.both_installs

CENTS = {"required": ["cents"]}
VERSIONS = {1: CENTS, 2: CENTS | {"title": "compatible"}, 3: {"required": ["euros"]}}


@dataclasses.dataclass(frozen=True)
class File:
    """A history has one subject, whose name begins those of its deploys and consumers."""

    versions: tuple = ()
    keys: tuple = ("old",)
    deploy: str | None = "shop"  # None: a migration
    others: tuple = ()  # consumers that are bound to everything

    def sql(self, subject, *lines):
        calls = [f"schema_register_as('{subject}', {n}, 'json-schema', '{json.dumps(VERSIONS[n])}')"
                 for n in self.versions]
        consumers = {"billing": self.keys, **dict.fromkeys(self.others, ("#",))} if self.keys else {}
        for name, keys in consumers.items():
            name = f"{subject}_{name}"
            calls += [f"declare_queue('{name}')", f"consumer_define('{name}', '{name}', '{name}')",
                      *(f"bind('{name}', 'e', '{key.format(subject)}')" for key in keys)]
        if self.deploy:
            calls = [f"deploy_begin('{subject}_{self.deploy}')", *calls, *lines, "deploy_end()"]
        return "".join(f"SELECT acemq.{call};" for call in calls)


NEW = ("old", "{}")
HISTORIES = {
    "event": [File(), File((1,), NEW), File((), NEW)],
    "shared": [File(others=("audit",)), File((1,), NEW, others=("audit",)), File((), NEW, others=("audit",))],
    "breaking": [File(), File((1, 2, 3)), File()],
    "first": [File(), File((1,)), File()],
    "sent": [File((1, 2, 3), (), "sender"), File(), File((1, 2, 3)), File()],
    "migrated": [File((1,), (), None), File((1, 2, 3)), File()],
    "bound": [File((1,), (), None), File(), File((1,), NEW), File((), NEW)],
    "again": [File((1, 2)), File(), File((1,), (), None)],
    "lower": [File((1, 2, 3), (), "sender"), File((3,))],
    "dropped": [File((1, 2, 3)), File((3,))],
    "version": [File((1, 2, 3)), File((1,))],
    "moved": [File(), File((1,), NEW), File((), NEW), File((), NEW, "store")],
    "returned": [File(), File((1,), NEW), File((), NEW), File((1,), NEW)],
    "routed": [File(), File((1,), ("old", "euros")), File((), ("old", "euros"))]}

# Whether each consumer's handler gets a message, and whether it can be added.
VERDICTS = """
    SELECT name || ' ' || version || ' ' || body || ' ' || key,
           (acemq._received_refusal(deploy::text COLLATE "default", subject, version, convert_to(body, 'UTF8'),
                jsonb_build_object('consumer', name, 'exchange', 'e', 'routing_key', key)::text)).message IS NULL,
           (acemq._sent_refusal(subject, version, convert_to(body, 'UTF8'))).message IS NULL
    FROM acemq.consumer, split_part(name COLLATE "default", '_', 1) subject, generate_series(1, 4) version,
         unnest(ARRAY['{"cents": 1}', '{"euros": 1}']) body, unnest(ARRAY['old', 'euros']) key"""


def verdicts(db):
    return {case: (is_handled, is_added) for case, is_handled, is_added in db.sql(VERDICTS)}


def live_through(db):
    for subject, files in HISTORIES.items():
        for name in "billing", "audit":
            db.sql(f"CREATE FUNCTION {subject}_{name}(jsonb) RETURNS void LANGUAGE sql AS ''")
        for file in files:
            db.sql(file.sql(subject))


@contextlib.contextmanager
def restored(old, install, how, path):
    """A database of this version with the dump of `old`, and the warnings of the call that makes it work again."""
    owner = OWNER if install == "plain" else "postgres"
    data_only = ["--data-only"] * (how == "data only")
    client(old, "pg_dump", *data_only, "--file", path)
    with (plain_database(old.cluster, "copy", install=False) as db,
          contextlib.closing(db.connect(True, user=owner)) as session):
        if data_only:
            fetch(session, script() if install == "plain" else "CREATE EXTENSION acemq")
            for (definition,) in old.sql("SELECT pg_get_functiondef(oid) FROM pg_proc"
                                         " WHERE pronamespace = 'public'::regnamespace"):
                db.sql(definition)
        client(db, "psql", "-X", "-1", "-v", "ON_ERROR_STOP=1", "-U", "postgres", "-f", path)
        session.notices.clear()
        fetch(session, script() if install == "plain" and not data_only else "SELECT")
        fetch(session, "SELECT acemq.relay_resume()")
        yield db, session.notices


@pytest.mark.parametrize("how", ["in place", pytest.param("dump", marks=pytest.mark.long_only),
                                 pytest.param("data only", marks=pytest.mark.long_only)])
def test_each_consumer_takes_what_it_took(own_cluster, install, how, tmp_path):
    with upgrading(own_cluster, install, "3.0.0") as (db, connection, upgrade), contextlib.ExitStack() as stack:
        live_through(db)
        before = verdicts(db)
        assert db.value("SELECT count(*) FROM acemq.schema_guard WHERE is_active") == 8
        if how == "in place":
            fetch(connection, upgrade)
            notices = connection.notices
        else:
            db, notices = stack.enter_context(restored(db, install, how, tmp_path / "dump.sql"))

        # Only the guard of a route cannot be carried over.
        (warning,) = [notice for notice in notices if "rollback" in notice]
        (line,) = re.findall(r"SELECT acemq\.(.*);", warning)
        assert line == "consumer_defer('routed_billing', 'euros')"
        after = verdicts(db)
        changed = {case for case in before if before[case] != after[case]}
        assert changed == {case for case in before if re.match("routed.* euros$", case)}
        assert all(after[case] == (True, True) for case in changed)

        session = stack.enter_context(contextlib.closing(db.connect(True)))
        for subject, files in HISTORIES.items():
            fetch(session, files[-1].sql(subject, *[line] * (subject == "routed")))
        assert [notice for notice in session.notices if notice.startswith("WARNING")] == []
        assert verdicts(db) == after

        # The next release registers the subject again, and its rollback follows today's rule.
        db.sql(File((1,)).sql("breaking"))
        assert error_of(db.sql, """SELECT acemq.outbox_add('e', 'breaking', '{}', version => 3)""").pgcode == "22023"
        assert "omits the schema" in error_of(db.sql, File().sql("breaking")).pgerror
