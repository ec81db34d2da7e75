"""A remote compensation that has had no reply takes effect once, whatever the operator and the service do next."""

import collections
import contextlib
import json
import random
import re

import pytest

from checks import await_until
from consuming import WAIT, call, publish
from doctor import await_clean_doctor, findings
from saga_steps import FAIL, await_all_finished, define, finished, local, start

TIMEOUT = "31 s"  # more than that of a step


@pytest.fixture
def app(cluster):
    cluster.ensure_running()
    with cluster.database("late_replies") as database:
        yield database


def undone_remotely(db, name, **more):
    return local(db, name, compensation={"routing_key": "undo_" + name}, **more)


def drain(db, advance="0"):
    """Returns the requests that were sent, as (queue, id, reply_to), and takes them out of the outbox."""
    db.sql("SELECT FROM acemq.test_drain(%s)", (advance,))
    return db.sql("""DELETE FROM acemq.outbox o USING acemq.test_messages() m
                     WHERE o.message_id = m.id AND m.reply_to IS NOT NULL
                       AND m.type IS DISTINCT FROM 'acemq.saga.timeout'
                     RETURNING o.routing_key, m.id, m.reply_to""")


def reply(db, request, body="{}", error=None):
    call(db, "outbox_add", "", request[2], body, correlation_id=request[1],
         headers=json.dumps({"acemq-error": error} if error else {}))


def state(db, run):
    return db.value("SELECT state FROM acemq.sagas WHERE id = %s", (run,))


@pytest.mark.quick
def test_the_doctors_advice_refunds_once(db):
    db.sql(f"ALTER DATABASE {db.name} SET acemq.outbox_retention = '1h'")
    db.restart_worker(WAIT)
    charge = {"name": "charge", "action": {"routing_key": db.vhost.declare("charge")},
              "compensation": {"routing_key": db.vhost.declare("refund")}, "timeout": "1 s"}
    define(db, local(db, "a"), charge)
    with db.vhost.collect("refund") as refunds:
        run = start(db)
        refunds.wait(1, WAIT)
        assert finished(db, run)["state"] == "unresolved" and "sagas" in findings(db)
        assert call(db, "saga_retry", run)
        first, second = refunds.wait(2, WAIT)
    assert first.properties.message_id == second.properties.message_id
    assert finished(db, run)["state"] == "unresolved", "the service skips the duplicate"

    publish(db, {"refund": 7}, first.properties.reply_to, correlation_id=first.properties.correlation_id)
    await_until(lambda: state(db, run) == "compensated", WAIT)
    assert db.sql("SELECT data -> 'refund', unresolved, compensation_errors FROM acemq.sagas") == [(7, [], None)]
    await_clean_doctor(db)


def test_only_a_readable_success_settles_a_compensation(app):
    define(app, undone_remotely(app, "a"), local(app, "b"))
    run = start(app, b=FAIL)
    (request,) = drain(app)
    drain(app, TIMEOUT)
    reply(app, request, error="busy")
    call(app, "outbox_add_bytes", "", request[2], b"ok", correlation_id=request[1], content_type="text/plain")
    call(app, "outbox_add", "", request[2], "1", type="acemq.saga.timeout", correlation_id=request[1])
    reply(app, (None, f"{run}:1", request[2]))
    assert app.sql("SELECT outcome FROM acemq.test_drain()") == 4 * [("acked",)] and state(app, run) == "unresolved"
    reply(app, request)
    drain(app)
    assert state(app, run) == "compensated"


@pytest.mark.long_only
@pytest.mark.parametrize("seed", [0, *(pytest.param(n, marks=pytest.mark.long_only) for n in range(1, 8))])
def test_slow_services_and_an_impatient_operator(app, seed):
    """The service skips ids that have taken effect.  It refuses at times, and is slow to act and to answer."""
    rng = random.Random(seed)
    for _ in range(12):
        steps = [rng.choice([local, undone_remotely, undone_remotely])(app, name, attempts=rng.choice([1, 1, 3]))
                 for name in "abc"]
        define(app, *steps, local(app, "z"))
        run = start(app, z=FAIL)
        requests, replies, done, history = drain(app), [], {}, []
        while state(app, run) != "compensated":
            event = rng.choice(["act", "act", "refuse", "answer", "answer", "time passes", "retry"])
            history.append(event)
            assert len(history) < 2000, history
            if event in ("act", "refuse") and requests:
                request = requests.pop(rng.randrange(len(requests)))
                if request[1] in done:
                    assert done[request[1]] == request[0], f"two steps share an id: {history}"
                elif event == "act":
                    done[request[1]] = request[0]
                    replies.append((request, "{}", None))
                else:
                    replies.append((request, "{}", "busy"))
            elif event == "answer" and replies:
                reply(app, *replies.pop(rng.randrange(len(replies))))
            elif event == "retry" and state(app, run) == "unresolved":
                call(app, "saga_retry", run)
            requests += drain(app, TIMEOUT if event == "time passes" else "0")
            assert max(collections.Counter(done.values()).values(), default=0) <= 1, history
        remote = ["undo_" + step["name"] for step in steps if isinstance(step["compensation"], dict)]
        assert sorted(done.values()) == remote, history
        assert all(request[1] in done for request in requests), f"a request can still take effect: {history}"


@pytest.mark.long_only
def test_runs_that_an_earlier_release_left_unresolved(db):
    """Their rows lack the ids.  A retry has the right one, or the doctor and the call say that it cannot be known."""
    def finish(requests):
        """The message ids of the compensations that have timed out, by run and step."""
        await_all_finished(db)
        count = db.value("SELECT count(*) FROM acemq.sagas, unnest(unresolved) s WHERE s IN ('c', 'd')")
        found = {(m.properties.message_id[:36], m.routing_key[-1]): m.properties.message_id
                 for m in requests.wait(count, WAIT)}
        assert len(found) == count
        return found

    def unanswered(name):
        return local(db, name, compensation={"exchange": "undo", "routing_key": name}, timeout="2 s")

    rng = random.Random(1)
    db.vhost.declare("requests", exchange="undo", binding="#")
    served = {"routing_key": db.vhost.declare("served")}
    kinds = [local(db, "a"), local(db, "b"), unanswered("c"), unanswered("d"), {"name": "nap", "sleep": "1 ms"},
             {"name": "e", "action": served, "compensation": served}, {"name": "ok", "wait": "ok"}]
    call(db, "consumer_create", "served", "served", "a", mode="serve")
    last_step, first_compensated = local(db, "z"), {}
    with db.vhost.collect("requests") as requests:
        for _ in range(40):
            steps = rng.sample(kinds, rng.randint(2, 6))
            db.sql("BEGIN")
            define(db, *steps, {**last_step, "attempts": rng.choice([1, 1, 2])})
            run = start(db, z=FAIL, undo_a=rng.choice(["", FAIL]))
            if kinds[-1] in steps:
                call(db, "saga_signal", run, "ok")
            db.sql("COMMIT")
            first_compensated[run] = next((step["name"] for step in steps if "compensation" in step), None)
        lost = finish(requests)

    db.sql("UPDATE acemq.saga_run SET unanswered = NULL")
    db.sql("BEGIN; SELECT acemq._convert_rows()")
    hint = db.value("""SELECT hint FROM acemq.doctor() WHERE "check" = 'sagas'""")
    db.sql("ROLLBACK")
    retry = "SELECT acemq.saga_retry(id) FROM acemq.sagas WHERE state = 'unresolved'"
    with db.vhost.collect("requests") as requests, contextlib.closing(db.connect(autocommit=True)) as session:
        # As after a restore.  Some runs are retried before relay_resume() has converted them.
        session.cursor().execute("INSERT INTO acemq.identity VALUES (0, 0)")
        session.cursor().execute(retry + " AND id::text < '8'")
        session.cursor().execute("SELECT acemq.relay_resume()")
        session.cursor().execute(retry + " AND id::text >= '8'")
        unknown = set(re.findall(r'run "(.*)" repeats the compensation of step "(.)"', "".join(session.notices)))
        again = finish(requests)

    assert again.keys() == lost.keys() and {key for key in lost if again[key] != lost[key]} == unknown
    assert f"Do not retry run {min(unknown)[0]}" in hint and f"like it: {len(dict(unknown))})" in hint
    not_last = {(run, step) for run, step in lost if step != first_compensated[run]}
    assert unknown < not_last
