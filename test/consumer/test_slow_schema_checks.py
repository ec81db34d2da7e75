"""A consumer's timeout also limits the check of a payload against its JSON schema."""

import json

import pytest

from consuming import await_consumer, call, effects, handler, publish_all

pytestmark = pytest.mark.both_installs

# Each item of SLOW fits only the last branch, so that payload is valid, and takes 120 million divisions.
SCHEMA = {"properties": {"numbers": {"items": {"anyOf": [{"multipleOf": n} for n in range(2, 402)]}}}}
SLOW = {"numbers": [401] * 300_000}
QUICK = {"numbers": [401]}


@pytest.mark.parametrize("batch_size, max_attempts", [(10, 1), pytest.param(1, 2, marks=pytest.mark.long_only)])
def test_a_slow_check_fails_the_attempts_of_its_message_alone(db, batch_size, max_attempts):
    db.vhost.declare("q")
    call(db, "schema_register_as", "counted", 1, "json-schema", json.dumps(SCHEMA))
    publish_all(db, [(SLOW if name == "slow" else QUICK, {"type": "counted", "message_id": name})
                     for name in ("a", "b", "slow", "c", "d")])
    call(db, "consumer_define", "q", "q", handler(db), json.dumps({
        "timeout": "2 s", "batch_size": batch_size, "max_attempts": max_attempts, "retry_delay": "0",
        "dead_letters": "table"}))
    await_consumer(db, acked=4, dead_lettered=1, retried=max_attempts - 1, state="consuming")
    ((name, attempts, error),) = db.sql("SELECT message_id, attempts, error FROM acemq.dead_letters")
    assert (name, attempts) == ("slow", max_attempts) and "statement timeout" in error
    assert sorted((row["id"], row["attempt"]) for row in effects(db)) == [(name, 1) for name in "abcd"]
