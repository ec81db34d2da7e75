"""The broker permissions of install.md also cover the versions of RabbitMQ that check a passive declare."""

import re

import pika.frame
import pytest

from checks import await_until
from consuming import await_consumer, call
from managed import OPERATOR, create_roles
from pages import TOP, text_of
from proxy import Link


@pytest.mark.long_only
def test_a_consumer_declares_only_what_it_may_configure(site, monkeypatch):
    """The test's broker need not be of those versions, so this reads the declares on the wire."""
    page = text_of(TOP / "docs/operating/install.md")
    allowed = re.search(r"^\| consume `Q`.*? \| (.*?) \|", page, re.M)[1] + page.partition("4.2.6")[2].split("\n\n")[0]
    declared, note = set(), Link.note

    def note_declare(link, pipe, frame):
        if frame.name in ("queue.declare", "exchange.declare"):
            declared.add(getattr(pika.frame.decode_frame(frame.data)[1].method, frame.name.split(".")[0]))
        note(link, pipe, frame)

    monkeypatch.setattr(Link, "note", note_declare)
    site.vhost.declare("Q")
    create_roles(site.cluster)
    site.sql("CREATE FUNCTION ignore(jsonb) RETURNS void LANGUAGE sql AS ''")
    call(site, "grant_access", OPERATOR, "consumer")
    call(site, "consumer_create", "Q", "Q", "ignore", run_as=OPERATOR)
    site.start(scheduler="off")
    call(site, "outbox_add", "", "Q", "1")
    await_consumer(site, "Q", acked=1)
    await_until(lambda: site.sql("SELECT 1 FROM acemq.queues WHERE name = 'Q' AND messages = 0"), 60)
    assert {name for name in declared if not name.startswith("acemq.witness.")} == set(re.findall(r"`(.*?)`", allowed))
