"""An error can quote a payload, so a role sees only those of its own consumers."""

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, consume, consumer, publish, role

pytestmark = pytest.mark.both_installs


@pytest.mark.long_only
def test_only_its_role_and_operators_read_the_error_of_a_consumer(db):
    with role(db, "consumer") as owner, role(db, "consumer") as stranger, role(db, "operator") as operator:
        consume(db, "RAISE 'bad card %', m.payload;", run_as=owner, on_error="stop")
        publish(db, "4111", message_id="m")
        await_consumer(db, state="stopped")
        await_until(lambda: consumer(db)["last_error"], WAIT)
        for source in "acemq.consumers", "acemq._consumer_stats()":
            query = f"SELECT state, problem ~ '4111', last_error ~ '4111' FROM {source}"
            for user, sees in (owner, True), (operator, True), (stranger, False):
                assert db.cluster.sql(query, dbname=db.name, user=user) == [("stopped", sees, sees)]
                assert db.cluster.sql(f"SET ROLE {user}; {query}", dbname=db.name) == [("stopped", sees, sees)]
        db.sql("SELECT acemq.consumer_drop('q')")
