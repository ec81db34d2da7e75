"""How often acemq-relay reports the counters of its consumers."""

import time

from consuming import await_consumer, consume, publish_numbers
from managed import served_database


def test_a_busy_consumer_is_reported_once_a_second(bare_cluster, vhost):
    bare_cluster.ensure_running()
    secret = bare_cluster.secret_file("broker-password", vhost.broker.password)
    with served_database(bare_cluster, "reported", vhost, url=vhost.url(), password_file=secret) as db:
        consume(db, "PERFORM pg_sleep(0.02);")
        db.sql("""CREATE SEQUENCE reports;
                  CREATE FUNCTION count_report() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
                      AS $$ BEGIN PERFORM nextval('public.reports'); RETURN NULL; END $$;
                  CREATE TRIGGER count_report AFTER UPDATE ON acemq.consumer_reports FOR EACH ROW
                      WHEN (OLD.report <> NEW.report) EXECUTE FUNCTION count_report()""")
        began = time.monotonic()
        publish_numbers(db, range(150))
        await_consumer(db, acked=150)
        assert 2 <= db.value("SELECT last_value FROM reports") <= time.monotonic() - began + 2
