"""A dead letter says where and when it failed."""

import pytest

from consuming import WAIT, await_effects, call, consume, handler, publish
from checks import await_until

HEADERS = ("acemq-error-code", "acemq-error-context")


def failure(db, queue="q.dlq"):
    """Code and context of the only message in the queue, which has just failed."""
    if db.is_plain:
        return tuple(map(db.vhost.get(queue, WAIT).headers.get, HEADERS))
    ((headers, recent),) = await_until(lambda: db.sql(
        "SELECT headers, (headers ->> 'acemq-failed-at')::timestamptz "
        "BETWEEN now() - interval '2 min' AND clock_timestamp() "
        "FROM acemq.peek(%s)", (queue,)), WAIT)
    assert recent
    return tuple(map(headers.get, HEADERS))


def test_the_context_has_functions_and_lines_but_no_values(db):
    db.sql("""CREATE SCHEMA "Other";
              CREATE FUNCTION "Other"."Run it"(value text) RETURNS void LANGUAGE plpgsql AS $$
              BEGIN
                  EXECUTE format('SELECT %L, 1 / 0', value);
              END $$;
              CREATE FUNCTION wrap(value text) RETURNS void LANGUAGE sql
              AS 'SELECT 1; SELECT "Other"."Run it"(value)'""")
    consume(db, "PERFORM public.wrap(m.payload #>> '{}');", dead_letters="queue")
    publish(db, 'secret\nPL/pgSQL function secret(text) line 4711 at RAISE\n'
                'SQL function "secret" statement 1\nSQL function "')
    assert failure(db) == ("22012", '"Run it" line 3, wrap, handle_q line 4')


@pytest.mark.extension_only("replay needs the extension")
def test_the_headers_are_those_of_the_last_failure_until_a_replay_restarts(db):
    consume(db, "RAISE SQLSTATE 'AQ100';", returns="acemq.ack", dead_letters="queue")
    publish(db, {}, message_id="m1")
    assert failure(db) == ("AQ100", "handle_q line 4")

    handler(db, "RETURN acemq.park('later');", "handle_q", "acemq.ack")
    call(db, "replay", "q.dlq", restart=False)
    assert failure(db, "q.parked") == (None, None)

    handler(db, "RETURN NULL;", "handle_q", "acemq.ack")
    assert call(db, "resend", "q.parked", "m1")
    assert set(await_effects(db, 1)[0]["headers"]) == {"acemq-replayed-from", "acemq-replayed-at", "acemq-replay-count"}
