"""A page of ids is sent as a set: its messages are those of single calls, and pass the same checks."""

import json
import re

import pytest

from cluster import fetch
from publishing import assert_exact, define, error_of, gone, live, sent

ROWS = "INSERT INTO orders SELECT n, n FROM generate_series(1, {}) n;"
MESSAGES = """SELECT to_jsonb(o) - '{id, message_id, created_at, body}'::text[],
                     regexp_replace(convert_from(body, 'UTF8'), '"revision":[0-9]+', '"revision":0')
              FROM acemq.outbox o ORDER BY 2"""


def page(ids, source="order_state"):
    """One call of the handler, with a job for each id."""
    jobs = json.dumps([{"id": str(id)} for id in ids])
    return (define(source, None if source == "order_state" else {"orders": "SELECT changed.id"})
            + f"""SELECT acemq._state_handle(array_agg(
                      jsonb_populate_record(acemq.make_message(job), jsonb_build_object('queue', queue))))
                  FROM acemq.consumer, jsonb_array_elements('{jobs}') job;""")


@pytest.mark.long_only
@pytest.mark.parametrize("queue", ["NULL", "'q'"])
def test_a_set_has_the_messages_of_single_calls(shop, queue):
    shop.sql("""CREATE TABLE things (id text, z json, a numeric);
                INSERT INTO things SELECT repeat('é"', n), '{"b":  1, "b": "\\u0000"}', 1.50
                FROM generate_series(0, 120) n""")
    session = shop.connect(True)
    fetch(session, "SET acemq.origin = 'shop';"
                   "SET acemq.traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'")
    fetch(session, "CREATE TABLE ids AS SELECT id FROM things; SELECT acemq.state_add('x', 'n', 'things', id) FROM ids;"
                   "DELETE FROM things WHERE mod(length(id), 3) = 1; DELETE FROM acemq.outbox")
    fetch(session, f"CALL acemq.state_send_all('x', 'n', 'things', 2, {queue})")
    together = fetch(session, MESSAGES)
    fetch(session, "DELETE FROM acemq.outbox; DELETE FROM acemq.state;"
                   f"SELECT acemq.state_add('x', 'n', 'things', id, 2, {queue}) FROM ids")
    assert len(together) == 121 and together == fetch(session, MESSAGES)
    assert '{"id":"","z":{"b":  1, "b": "\\u0000"},"a":1.50,"revision":0,"deleted":false}' in [b for _, b in together]


def test_a_page_with_every_kind_of_id(session):
    """Changed, unchanged, new, gone, never sent, and several spellings of one number."""
    fetch(session, ROWS.format(4) + page([1, 2, 3, 4])
          + "UPDATE orders SET total = 0 WHERE id = 1; DELETE FROM orders WHERE id > 2; INSERT INTO orders VALUES (5)")
    bodies = sent(session, page([1, "01", "+1", 2, 3, "03", 4, 5, 6, "06"]))
    assert sorted(bodies, key=lambda body: body["id"]) == [live(1, 0), gone(3), gone(4), live(5)]
    assert fetch(session, "SELECT array_agg(id ORDER BY id) FROM acemq.state") == [(list("12345"),)]


@pytest.mark.long_only
def test_the_limits_of_size_apply_to_each_row_of_a_page(shop):
    shop.sql(ROWS.format(9) + "UPDATE orders SET note = repeat('n', 3000) WHERE id = 5")
    shop.configure(max_body_size="2kB")
    assert error_of(shop.connect(True), page(range(1, 10), "orders")).pgcode == "54000"
    shop.configure(claim_check_threshold="1kB")
    shop.sql(page(range(1, 10), "orders"))
    assert shop.sql("SELECT count(*), count(acemq.claim_check_key(body)) FROM acemq.outbox") == [(9, 1)]


@pytest.mark.long_only
def test_a_page_runs_as_many_statements_on_its_ids_as_one_id_does(session):
    fetch(session, ROWS.format(200) + """
        CREATE SEQUENCE statements;
        CREATE FUNCTION count_it() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
        AS $$ BEGIN PERFORM nextval('public.statements'); RETURN NULL; END $$;
        CREATE TRIGGER t AFTER INSERT OR UPDATE OR DELETE ON acemq.state EXECUTE FUNCTION count_it()""")

    def statements(changed, deleted):
        fetch(session, page([*changed, *deleted]) + f"UPDATE orders SET total = 0 WHERE id <= {max(changed)};"
              f"DELETE FROM orders WHERE id BETWEEN {min(deleted)} AND {max(deleted)};"
              "SELECT setval('statements', 1)")
        assert len(sent(session, page([*changed, *deleted]))) == len(changed) + len(deleted)
        return fetch(session, "SELECT last_value FROM statements")

    assert statements([1], [2]) == statements(range(3, 100), range(100, 201))


@pytest.mark.long_only
def test_ten_times_the_large_rows_in_a_page_take_little_more_memory(shop):
    shop.sql(ROWS.format(550) + "CREATE VIEW large AS SELECT id, repeat(id::text, 70000) FROM orders")

    def peak_kb(ids):
        session = shop.connect()
        fetch(session, page(ids, "large"))
        with open(f"/proc/{session.info.backend_pid}/status", encoding="ascii") as status:
            most = int(re.search(r"VmHWM:\s*(\d+)", status.read())[1])
        session.commit()
        return most

    assert peak_kb(range(1, 501)) - peak_kb(range(501, 551)) < 40_000  # the rows have 100 MB
    assert_exact(shop.connect(), "large")
