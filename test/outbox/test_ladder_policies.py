"""A broker policy that makes the ladder lose messages is reported, on both installs."""

import pytest

from checks import await_until
from ladder import await_consuming

SCHEDULE = "SELECT acemq.schedule_in(%s, '', 'q', '1', via => 'ladder') FROM generate_series(1, %s)"


def complaints(db):
    return db.sql("""SELECT detail FROM acemq.doctor() WHERE NOT ok AND "check" IN ('ladder', 'scheduler')""")


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("limit", ['<<"max-length">>, 20',
                                   pytest.param('<<"max-length-bytes">>, 20', marks=pytest.mark.long_only)])
def test_a_length_limit(db, limit):
    db.vhost.declare("q")
    await_consuming(db)
    db.vhost.broker.eval(f'ok = rabbit_policy:set(<<"{db.vhost.name}">>, <<"all">>, <<".*">>, [{{{limit}}}], 0,'
                         ' <<"queues">>, <<"test">>)')
    db.sql(SCHEDULE, ("1.5 s", 10))
    db.vhost.drain("q", 10, 60)
    assert complaints(db) == []

    db.sql(SCHEDULE, ("2 h", 100))
    [(detail,)] = await_until(lambda: complaints(db), 60, lambda: db.status())
    assert "messages leave queue acemq.schedule.1h early and may be lost" in detail
