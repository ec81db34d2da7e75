"""The doctor names the roles that can run code as acemq's owner, with the statements that end it, and still passes."""

import contextlib

import pytest

from cluster import fetch, major_version
from consuming import role
from managed import OWNER

pytestmark = pytest.mark.both_installs

GRANTS = ["GRANT ALL ON ALL TABLES IN SCHEMA acemq TO {}", "GRANT TRIGGER ON acemq.outbox TO {} WITH GRANT OPTION",
          "GRANT REFERENCES (id) ON acemq.dead_letter TO {}"]

# Each makes a trigger of the role fire when an idempotency key is purged.
WAYS = {"TRIGGER": "CREATE TRIGGER t AFTER DELETE ON acemq.idempotency FOR EACH ROW EXECUTE FUNCTION report()",
        "REFERENCES": "CREATE TABLE mine (key text REFERENCES acemq.idempotency ON DELETE CASCADE);"
                      "INSERT INTO mine VALUES ('old');"
                      "CREATE TRIGGER t AFTER DELETE ON mine FOR EACH ROW EXECUTE FUNCTION report()"}


def owner_of(db):
    return OWNER if db.is_plain else "postgres"


def verdict(db):
    ((ok, detail),) = db.sql("""SELECT ok, detail FROM acemq.doctor() WHERE "check" = 'privileges'""")
    assert ok
    return detail


def check_named_until_revoked(db, name):
    roles, statements = verdict(db).split(". To revoke that, run: ")
    assert roles.endswith(f": {name}")
    db.cluster.sql(statements, dbname=db.name, user=owner_of(db))
    assert verdict(db).startswith("no other role")


@pytest.mark.long_only
def test_a_grant_is_named_until_it_is_revoked(module_db):
    db = module_db
    with role(db, "admin") as name:
        assert verdict(db).startswith("no other role")
        for grant in GRANTS:
            for grantee in (name,) if "OPTION" in grant else (name, "PUBLIC"):
                db.sql(grant.format(grantee))
                check_named_until_revoked(db, grantee)
        db.sql(f"REVOKE ALL ON ALL TABLES IN SCHEMA acemq FROM PUBLIC; {GRANTS[0].format(name)};"
               f"ALTER ROLE {name} SUPERUSER")
        assert verdict(db).startswith("no other role")


@pytest.mark.extension_only("the tables of the plain install cannot be transferred")
def test_another_owner_is_named(given_away):
    given_away.sql("ALTER TABLE acemq.identity OWNER TO table_owner")
    check_named_until_revoked(given_away, "table_owner")


@pytest.mark.parametrize("privilege", WAYS)
def test_the_privilege_lets_a_role_run_code_as_the_owner(module_db, privilege):
    """From PostgreSQL 18, the trigger of a cascade runs as the owner of its table."""
    db = module_db
    with role(db, "operator") as name, contextlib.closing(db.connect(user=name)) as session:
        db.sql(f"GRANT CREATE ON SCHEMA public TO {name}; GRANT {privilege} ON acemq.idempotency TO {name};"
               "INSERT INTO acemq.idempotency VALUES ('old', 'CONFIRMED', NULL, '2000-01-01', '2000-01-02')"
               " ON CONFLICT DO NOTHING")
        fetch(session, "CREATE FUNCTION report() RETURNS trigger LANGUAGE plpgsql"
                       " AS $$ BEGIN RAISE INFO 'as %', current_user; RETURN NULL; END $$;"
                       f"{WAYS[privilege]}; SELECT acemq.idempotency_purge()")
        is_lent = privilege == "TRIGGER" or major_version() < 18
        assert [notice.split()[-1] for notice in session.notices] == [owner_of(db) if is_lent else name]
