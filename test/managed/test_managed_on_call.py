"""acemq.queues and acemq.find_message() in the plain SQL install."""

import on_call
from managed import OPERATOR


def test_declared_queues(db):
    def restart():
        db.relay.stop()
        db.relay.start()

    on_call.check_declared_queues(db, OPERATOR, restart)


def test_find_message(db):
    db.sql("UPDATE acemq.settings SET outbox_retention = '1 h', max_attempts = 1")
    on_call.check_find_message(db, OPERATOR)
