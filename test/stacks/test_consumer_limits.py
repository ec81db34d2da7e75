"""No program of examples/consumers waits for ever.  Here the limits are seconds, and a message has two attempts."""

import re

import pytest

from manual import edited
from proxy import Tunnel
from receiver_app import ROLE, WAIT, WORK, Receiver, each_program, in_order, send

pytestmark = [pytest.mark.long_only, pytest.mark.sampled, each_program]

STATEMENT, PROGRAM, IDLE, PAUSE = 2, 3, 4, 5  # seconds

SIGNAL = """
    CREATE FUNCTION signal() RETURNS trigger LANGUAGE plpgsql
    AS $$ BEGIN RAISE WARNING '%', TG_NAME; RETURN NEW; END $$;
    CREATE TRIGGER in_statement BEFORE INSERT ON sale_copies FOR EACH ROW EXECUTE FUNCTION signal();
    CREATE CONSTRAINT TRIGGER in_commit AFTER INSERT OR UPDATE ON sale_copies INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION signal()"""


@pytest.fixture
def tunnel(db):
    with Tunnel(db.cluster.port) as made:
        yield made


@pytest.fixture
def app(db, consumer, tunnel):
    source = re.sub(r"(?i)(timeout.*\D)40", rf"\g<1>{PROGRAM}", consumer.source)
    source = re.sub(r"(?i)(max_?attempts.*= )10", r"\g<1>2", source)
    place, pause = consumer.pause
    with Receiver(db, consumer, edited(source, place, pause % PAUSE + place)) as receiver:
        db.sql(edited(edited(ROLE, "30 s", f"{STATEMENT} s"), "60 s", f"{IDLE} s"))
        receiver.connect_through(tunnel.port)
        receiver.environment["TIMEOUT_SECONDS"] = str(PROGRAM)
        yield receiver


def test_it_goes_on_when_the_database_vanishes(app, db, tunnel):
    """It vanishes between messages, in a statement, a commit and a rollback, and before a shutdown."""
    db.sql(SIGNAL)
    send(db, 1)
    app.start()
    app.await_handled(1, 1)
    tunnel.vanish()
    send(db, 2)
    app.await_handled(1, 2)
    for revision, text in enumerate([b"in_statement", b"in_commit", b"C40P01"], 3):
        failures = app.logged().count("could not handle message")
        app.fail(1, revision, "40P01", times=1)  # which leaves one attempt
        vanished = tunnel.vanish_at(text, passes=text == b"C40P01")
        send(db, revision)
        assert app.await_handled(1, revision) == in_order(revision)
        assert vanished.is_set() and app.logged().count("could not handle message") > failures
    tunnel.vanish()
    app.terminate()
    app.await_exit()


def test_a_silent_database_costs_no_attempt(app, db, tunnel):
    """First no statement is answered, and then no login.  A shutdown does not wait for it either."""
    send(db, 1)
    app.start()
    app.await_handled(1, 1)
    with tunnel.paused():
        send(db, 2)
        app.await_failures(4)
    tunnel.silent = True
    tunnel.end_links()
    app.await_failures(2)
    app.terminate()
    app.await_exit()
    tunnel.begin_again()
    app.start()
    assert app.await_handled(1, 2) == in_order(2)


def test_slow_work_ends_in_a_dead_letter(app, db):
    """The time passes in a statement, and then in the handler, whose session the server ends."""
    app.start()
    with app.holding(WORK):
        send(db, 1)
        assert app.take_dead_letter().properties.message_id == "1"
    send(db, 2, total=0)
    assert app.take_dead_letter().properties.message_id == "2"
    send(db, 3)
    assert app.await_handled(1, 3) == [(1, 3)]


def test_a_successor_gets_the_key_of_an_instance_that_has_vanished(app, db, tunnel):
    db.sql(SIGNAL)
    vanished = tunnel.vanish_at(b"in_statement")
    send(db, 1, 2)
    app.start()
    assert vanished.wait(WAIT)
    app.kill()
    app.start()
    assert app.await_handled(1, 2) == in_order(2)


def test_it_gives_up_on_a_silent_broker(app, db, consumer):
    """It first gets no answer to its login.  Then its connection vanishes."""
    broker = db.vhost.broker
    query = "" if consumer.name.startswith("Spring") else "?heartbeat=1"
    with Tunnel(broker.port) as link:
        app.environment |= {"AMQP_URL": db.vhost.url(password=broker.password, port=link.port) + query,
                            "SPRING_RABBITMQ_REQUESTEDHEARTBEAT": "1"}
        app.is_supervised = link.silent = True
        app.start()
        app.wait(lambda: link.accepted > 1, "it has connected again")
        link.silent = False
        send(db, 1)
        app.await_handled(1, 1)
        link.vanish()
        send(db, 2)
        assert app.await_handled(1, 2) == in_order(2)
