"""acemq-relay's reports of its consumers while another transaction, such as a dump, keeps dead rows."""

import datetime

import pytest

from cluster import fetch
from consuming import await_consumer, call, consume, publish_numbers
from managed import served_database
from receiving import eventually


@pytest.mark.long_only
def test_counters_are_reported_less_often_while_each_report_reads_many_dead_rows(bare_cluster, vhost):
    def report_of(number):
        publish_numbers(db, [number])
        await_consumer(db, acked=number)
        return db.value("SELECT seen_at FROM acemq.consumer_reports")

    bare_cluster.ensure_running()
    secret = bare_cluster.secret_file("broker-password", vhost.broker.password)
    with served_database(bare_cluster, "dumped", vhost, url=vhost.url(), password_file=secret) as db:
        consume(db)
        fetch(db.connect(), "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        db.sql("UPDATE acemq.consumer_reports SET handlers = handlers;" * 1000)
        eventually(lambda: db.value("SELECT pg_stat_get_dead_tuples('acemq.consumer_reports'::regclass)") >= 1000)
        first = report_of(1)
        assert report_of(2) - first > datetime.timedelta(seconds=1.9)
        call(db, "consumer_pause", "q")
        await_consumer(db, state="paused", problem=None)
