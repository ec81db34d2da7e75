"""Registering a JSON schema, and asking each way of checking a payload for its verdict."""

import itertools

import psycopg2

from cluster import fetch

subjects = (f"checked {n}" for n in itertools.count())

# The path with both values of $doubt, and the walker without any path and with half of them.
# A dump has the path as text.
OPINIONS = """
    SELECT acemq._json_passes(path::text::jsonpath, measured_above, payload, false),
           acemq._json_passes(path, measured_above, payload, true),
           acemq._json_walk(nodes, NULL, NULL, task) IS NULL,
           acemq._json_walk(nodes, half, measured_above, task) IS NULL
    FROM acemq._validators(), acemq._schema_payload(convert_to(%s, 'UTF8')) payload, LATERAL (
        SELECT ROW(0, payload, '$', 'false')::acemq._json_task AS task,
               ARRAY(SELECT CASE mod(n, 2) WHEN 0 THEN p END FROM unnest(paths) WITH ORDINALITY u (p, n)) AS half) walk
    WHERE subject = %s"""


def register(session, definition):
    """The new subject, and the error if schema_register_as has refused it.  The session must autocommit."""
    subject = next(subjects)
    try:
        fetch(session, "SELECT (acemq.schema_register_as(%s, 1, 'json-schema', %s)).id", (subject, definition))
    except psycopg2.DatabaseError as error:
        return subject, error
    return subject, None


def breach_of(session, subject, payload):
    """What outbox_add says about a payload; None if it adds it."""
    try:
        fetch(session, "SELECT acemq.outbox_add('', %s, %s)", (subject, payload))
    except psycopg2.errors.InvalidParameterValue as error:
        return error.diag.message_primary.removeprefix(f'the payload does not fit version 1 of subject "{subject}": ')
    return None


def verdicts(session, subject, payloads):
    """The breach of each payload, on which the path and the walker must agree."""
    breaches = [breach_of(session, subject, payload) for payload in payloads]
    for payload, breach in zip(payloads, breaches):
        [(is_proven, is_possible, is_walked, is_half_walked)] = fetch(session, OPINIONS, (payload, subject))
        assert is_walked == is_half_walked == (breach is None), (payload[:500], breach)
        assert (is_possible is not False) if is_walked else not is_proven, (payload[:500], breach)
    return breaches
