"""A broker that is at its limit of queues is reported as that, whichever queue it refuses first."""

import psycopg2
import pytest

from checks import await_until
from doctor import await_finding, findings
from either_relay import WAIT


def set_limit(vhost, queues):
    vhost.broker.eval(f'ok = rabbit_vhost_limit:update_limit(<<"{vhost.name}">>, <<"max-queues">>, {queues},'
                      ' <<"acemq">>)')


@pytest.mark.long_only
@pytest.mark.parametrize("room", [0, pytest.param(1, marks=pytest.mark.long_only)])
def test_the_limit_is_the_reason(site, room):
    site.vhost.declare("old.dlq", x_max_length=5)
    site.vhost.declare("old", x_dead_letter_exchange="acemq.dlx", x_dead_letter_routing_key="old.dlq",
                       x_queue_type="classic")
    set_limit(site.vhost, 2 + room)
    site.sql("SELECT acemq.declare_queue(q, 'classic'), acemq.bind(q, 'amq.topic') FROM unnest('{old, new}'::text[]) q")
    site.start(scheduler="off")
    with pytest.raises(psycopg2.Error, match='queue "new": 406 .*queue limit'):
        site.sql(WAIT)
    assert site.sql("SELECT name FROM acemq.topology WHERE state = 'refused' ORDER BY 1") == [
        ("amq.topic -> new ()",), ("new",)]
    assert "queue limit" in await_finding(site, "topology")
    set_limit(site.vhost, 10)
    await_until(lambda: "topology" not in findings(site), 60)
