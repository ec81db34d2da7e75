"""A validator that an earlier release has compiled keeps its verdicts until its version is registered again."""

import json

import pytest

from cluster import fetch
from history import previous_in_gate
from upgrades import upgrading

REGISTER = "SELECT acemq.schema_register_as('parcel', 1, 'json-schema', %s)"
STORED = "SELECT xmin::text, path::text FROM acemq.schema_validator"
DOCTOR = """SELECT ok FROM acemq.doctor() WHERE "check" = 'JSON schemas'"""
SCHEMA = json.dumps({"required": ["grams"], "properties": {
    "grams": {"type": "integer"}, "note": {"oneOf": [{}, {"type": "null"}]}, "tags": {"uniqueItems": True},
    "inner": {"anyOf": [{"$ref": "#"}, {"type": "string"}]}, "sizes": {"items": {"maxProperties": 1}}}})
DEEP = '{"grams": 1, "inner": ' * 20 + "%s" + "}" * 20
NULL_NOTE, SAME_TAGS = '{"grams": 1, "note": null}', '{"grams": 1, "tags": [1, 1]}'
TWO_SIZES = '{"grams": 1, "sizes": [{"a": 1, "b": 2}]}'
IS_VALID = {'{"grams": 1}': True, NULL_NOTE: True, '{"grams": 1, "sizes": [{"a": 1}]}': True, DEEP % '"a"': True,
            '{"grams": "x"}': False, "{}": False, SAME_TAGS: False, TWO_SIZES: False, DEEP % "{}": False}
# Since 2.1.0, what a path of 2.0.0 refuses is checked again, and added if it is valid.
MISJUDGED = {"2.0.0": {SAME_TAGS, TWO_SIZES, DEEP % "{}"}, "2.1.0": {NULL_NOTE}}


def misjudged(session):
    def is_added(payload):
        try:
            fetch(session, "SELECT acemq.outbox_add('', 'parcel', %s)", (payload,))
        except session.DataError:
            return False
        return True

    return {payload for payload, is_valid in IS_VALID.items() if is_added(payload) != is_valid}


@pytest.mark.both_installs
@pytest.mark.parametrize("release", previous_in_gate(MISJUDGED))
def test_registering_again_compiles_anew(own_cluster, install, release):
    with upgrading(own_cluster, install, release) as (db, connection, upgrade):
        session = db.connect(True)
        fetch(session, REGISTER, (SCHEMA,))
        stored = db.sql(STORED)
        if release != "2.0.0":
            assert misjudged(session) == MISJUDGED[release]

        fetch(connection, upgrade)
        assert (misjudged(session), db.sql(STORED)) == (MISJUDGED[release], stored)
        assert db.sql(DOCTOR) == [(release != "2.0.0",)]

        db.sql(REGISTER, (SCHEMA,))
        assert misjudged(session) == set()
        assert db.sql(DOCTOR) == [(True,)]
        stored = db.sql(STORED)
        db.sql(REGISTER, (SCHEMA,))
        assert db.sql(STORED) == stored
