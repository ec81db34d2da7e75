"""Checks that a database from the scripts in dumps/ still works after an upgrade or a restore."""

import psycopg2
import pytest

from checks import await_until

DUE = {"order-1", "all-options", "checked", "due", "ladder"}

GRANTS = """
    SELECT object, privilege_type
    FROM (SELECT oid::regprocedure::text, proacl FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace
          UNION ALL SELECT oid::regclass::text, relacl FROM pg_class WHERE relnamespace = 'acemq'::regnamespace
         ) AS objects (object, acl), aclexplode(acl)
    WHERE grantee = %s::regrole"""


def connect_to(broker, db):
    broker.ensure_running()
    vhost = db.vhost = broker.vhost()
    vhost.declare("events", exchange="orders")
    db.sql("ALTER DATABASE shop SET acemq.url = %s; ALTER DATABASE shop SET acemq.password_file = %s",
           (vhost.url(), db.cluster.secret_file("broker-password", broker.password)))
    db.sql("SELECT acemq.worker_restart()")
    return vhost


def as_role(db, role, query):
    return db.cluster.sql(query, dbname=db.name, user=role)


def received(vhost, count):
    return {message.properties.message_id: message for message in vhost.drain("events", count, timeout=60)}


def check_stores(db):
    schemas = db.value("SELECT count(*) FROM acemq.schema_registry")
    assert as_role(db, "had_stores", """
        SELECT acemq.idempotency_claim('claimed'), acemq.idempotency_claim('confirmed'), acemq.idempotency_claim('new'),
               (acemq.schema_register('order', 'avro', '"int"')).id,
               (acemq.schema_register('order', 'avro', '"string"')).id
        """) == [("in_progress", "duplicate", "claimed", 1, schemas + 1)]
    if db.sql("SELECT FROM acemq.deploy_schema WHERE subject = 'parcel.weighed' AND deploy <> ''"):
        check_whole_validator(db)
    elif db.sql("SELECT FROM acemq.schema_registry WHERE subject = 'parcel.weighed'"):
        check_old_validator(db)


def check_whole_validator(db):
    """Since 2.1.0, a deploy names the schema, and all of it is checked.  Nothing here is committed."""
    add = "SELECT acemq.outbox_add('', 'parcel.weighed', '%s');"
    assert db.sql("""SELECT FROM acemq.doctor() WHERE "check" = 'JSON schemas' AND NOT ok""") == []
    db.sql("BEGIN; " + add % '{"grams": 1, "tags": [1, 2]}' + "ROLLBACK")
    for payload, breach in ('{"grams": 1.5}', 'breaks "type"'), ('{"tags": [1, 1]}', 'breaks "uniqueItems"'):
        with pytest.raises(psycopg2.errors.InvalidParameterValue, match=breach):
            db.sql(add % payload)


def check_old_validator(db):
    """2.0.0 did not check "uniqueItems".  Nothing here is committed."""
    add = "SELECT acemq.outbox_add('', 'parcel.weighed', '%s');"
    twice = add % '{"tags": [1, 1]}'
    again = """SELECT acemq.schema_register_as(subject, 1, format, definition) FROM acemq.schema_registry
               WHERE subject = 'parcel.weighed';"""
    assert db.sql("""SELECT ok, detail LIKE '%"parcel.weighed"' FROM acemq.doctor()
                     WHERE "check" = 'JSON schemas'""") == [(False, True)]
    db.sql(f"BEGIN; {twice} ROLLBACK")
    for statements, breach in (add % '{"grams": 1.5}', 'breaks "type"'), (again + twice, 'breaks "uniqueItems"'):
        with pytest.raises(psycopg2.errors.InvalidParameterValue, match=breach):
            db.sql(statements)


def check_returns(db):
    """What dumps/returns.sql left: a dead letter, a move and two deploys.  The database is relaying and consuming."""
    assert db.sql("SELECT name FROM acemq.former_queue") == [("obsolete",)]
    assert as_role(db, "had_consumer", """
        SELECT acemq.consumer_resume('returns');
        SELECT message_id, acemq.dead_letter_retry(id, '"repaired"') FROM acemq.dead_letters
        """) == [("damaged", True)]
    await_until(lambda: db.sql("TABLE returned") == [("audited",), ("repaired",)], 90,
                lambda: f"{db.sql('TABLE acemq.consumers')}")
    assert db.sql("SELECT queue, moving_from FROM acemq.consumer WHERE name = 'returns'") == [("returns_v2", None)]
    assert as_role(db, "had_consumer", "SELECT acemq.deploy_begin('returns');"
                   " SELECT action, name FROM acemq.deploy_end()") == [("removed", "returns")]


def check_consumer_roles(db):
    as_role(db, "had_consumer", """
        SELECT acemq.consumer_create('c', 'q', 'take_back'), acemq.consumer_alter('c', max_attempts => 3),
               acemq.consumer_define('d', 'r', 'take_back', '{"max_attempts": 4}'), acemq.consumer_pause('d')""")
    as_role(db, "had_operator", "SELECT acemq.consumer_pause('c'), acemq.consumer_resume('d')")
    with pytest.raises(psycopg2.errors.InsufficientPrivilege):
        as_role(db, "had_operator", "SELECT acemq.consumer_drop('c')")
    with pytest.raises(psycopg2.errors.InsufficientPrivilege, match="for consumer"):
        as_role(db, "had_admin", "SELECT acemq.consumer_drop('c')")
    made = "SELECT name, run_as, max_attempts, paused FROM acemq.consumer WHERE name IN ('c', 'd') ORDER BY name"
    assert db.sql(made) == [("c", "had_consumer", 3, True), ("d", "had_consumer", 4, False)]
    as_role(db, "had_consumer", "SELECT acemq.consumer_drop('c'), acemq.consumer_drop('d')")
    assert db.sql(made) == []
