"""The copies that acemq-relay adds to the outbox for an endpoint are sent on time."""

import pytest

from checks import await_until
from cluster import fetch

COPY = r"""SELECT acemq._consume_copy(id, 'retry', 'late', '\x0000', '{}', %s,
                                      NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)
           FROM acemq.consumer"""


@pytest.mark.both_installs
@pytest.mark.parametrize("delay_us", [0, 200_000])
def test_a_copy_that_commits_after_a_later_message_has_been_sent(db, delay_us):
    """Two processes of acemq-relay can commit in that order.  The session stands for the slower one."""
    db.vhost.declare("q")
    db.vhost.declare("other")
    db.sql("SELECT acemq.consumer_define('q', 'q', 'acemq.endpoint'), acemq.consumer_pause('q')")
    slower = db.connect()
    fetch(slower, COPY, (delay_us,))
    db.sql("SELECT acemq.outbox_add('', 'other', '{}')")
    await_until(lambda: db.vhost.count("other") == 1)
    slower.commit()
    await_until(lambda: db.vhost.count("q") == 1, 20)
