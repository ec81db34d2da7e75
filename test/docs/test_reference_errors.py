"""A call raises the SQLSTATE that its entry in docs/reference/functions.md tells callers to expect."""

import contextlib
import re

import psycopg2
import pytest

from pages import REFERENCE, text_of

CONSUMER = ("CREATE FUNCTION public.f(jsonb) RETURNS void LANGUAGE sql AS '';"
            " SELECT acemq.consumer_create('c', 'q', 'public.f');")
SCHEMA = """SELECT acemq.schema_import(1, 's', 'avro', '"long"');"""
SAGA = """SELECT acemq.saga_define('s', '[{"name": "w", "wait": "go"}]'); SELECT acemq.saga_start('s', '{}', 'k');"""

# What comes before the call, the call, and its error.
BOTH = [
    ("", "outbox_add('', 'q', 'not JSON')", "22P02"),
    ("", "outbox_add('', 'q', '1', message_id => repeat('x', 256))", "22001"),
    ("", "outbox_add('', 'q', repeat('x', 15 * 1024 * 1024 + 1)::bytea)", "54000"),
    ("", "outbox_add_many('', 'q', '{1, 2}', message_ids => '{a}')", "22023"),
    ("", "outbox_add_many('', 'q', NULL)", "22004"),
    ("", "schedule_at(now() + '101 years', '', 'q', '1')", "22008"),
    ("", "schedule_at(now(), '', 'q', '1', via => 'ladder', expiration => '1 s')", "22023"),
    ("", """schedule_at(now(), '', 'q', '1', via => 'ladder', headers => '{"CC": ["a"]}')""", "42939"),
    ("", "consumer_define('c', 'q', 'pg_sleep')", "42P13"),
    (CONSUMER, "consumer_create('c', 'other', 'public.f')", "42710"),
    (CONSUMER, "consumer_skip('c')", "55000"),
    ("SELECT acemq.deploy_begin();", "deploy_begin('other')", "25001"),
    ("", "deploy_end()", "25P01"),
    ("", "pipeline_start('unknown', '1')", "42704"),
    ("", "idempotency_claim('')", "22023"),
    ("", "idempotency_claim(repeat('x', 256))", "22001"),
    ("", "idempotency_begin('k', NULL)", "22004"),
    ("SELECT acemq.idempotency_begin('k', 'a');", "idempotency_begin('k', 'b')", "AQ012"),
    ("", "idempotency_finish('k', repeat('x', 1024 * 1024 + 1))", "54000"),
    (SCHEMA, "schema_register_as('s', 1, 'avro', 'other')", "23505"),
    ("", "outbox_resend('x', now(), now(), 'y')", "22023"),
    ("", r"claim_check_decode('\xac010161')", "AQ002"),
    ("", "schema_by_id(7)", "AQ001"),
    (SCHEMA, "schema_import(1, 's', 'avro', 'other')", "23505"),
    ("", "test_queue('unknown')", "42704"),
    ("", "test_reply('unknown')", "42704"),
    ("", "test_reply(acemq.outbox_add('', 'q', '1'))", "22023"),
]
EXTENSION = [
    (CONSUMER, "consumer_seek('c', 'first')", "42809"),
    (SAGA, "saga_signal(acemq.saga_id('s', 'k'), 'unknown')", "22023"),
    (SAGA, "saga_wait(acemq.saga_id('s', 'k'))", "25001"),
    (SAGA, "saga_drop('s')", "55006"),
    (SCHEMA, "avro_encode('s', '1', version => 2)", "AQ001"),
    (SCHEMA, "avro_encode('s', 'true')", "22023"),
    (SCHEMA, r"avro_decode('\x000000000202')", "AQ001"),
    (SCHEMA, r"avro_decode('\x0000000001')", "22P03"),
    (SCHEMA + """SELECT acemq.schema_register('s', 'avro', '"int"');""",
     r"avro_decode('\x000000000102', 's')", "AQ009"),
    ("", "request('', 'q', '1')", "AQ004"),
    ("", "encrypt('unknown', 'x')", "42704"),
    ("", "encrypt(current_user, 'x')", "AQ011"),
]


@pytest.mark.both_installs
def test_the_errors_of_the_entries(module_db):
    entries = dict(re.findall(r"^### (\w+)\n(.*?)(?=^##|\Z)", text_of(REFERENCE / "functions.md"), re.M | re.S))
    with contextlib.closing(module_db.connect()) as connection, connection.cursor() as cursor:
        for before, call, state in BOTH + ([] if module_db.is_plain else EXTENSION):
            assert state in entries[call.partition("(")[0]], call
            if before:
                cursor.execute(before)
            with pytest.raises(psycopg2.Error) as raised:
                cursor.execute(f"SELECT acemq.{call}")
            assert raised.value.pgcode == state, f"{call}: {raised.value}"
            connection.rollback()
