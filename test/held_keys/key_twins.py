"""One scenario for a real consumer and for test_drain(), whose results must be the same."""

import json

from checks import await_until
from consuming import call

# A bytea handler gets every body, so a message's name is read from the text.  It fails for those in `bad`.
HANDLER = r"""
    CREATE TABLE seen (n serial, name text);
    CREATE TABLE bad (name text);
    CREATE FUNCTION handle(body bytea) RETURNS void LANGUAGE plpgsql AS $$
    DECLARE
        own constant text := substring(encode(body, 'escape') FROM '"name": "([^"]*)"');
    BEGIN
        IF own IN (TABLE public.bad) THEN
            RAISE 'no';
        END IF;
        INSERT INTO public.seen (name) VALUES (own);
    END $$;
    SELECT acemq.declare_queue('q')
"""
STATE = """
    SELECT ARRAY(SELECT name FROM seen ORDER BY n),
           ARRAY(SELECT message_id FROM acemq.dead_letters ORDER BY id),
           ARRAY(SELECT message_id FROM acemq.held_messages ORDER BY id),
           (SELECT stopped IS NOT NULL FROM acemq.consumer)"""


class Twin:
    def __init__(self, db, is_drained):
        self.db, self.is_drained = db, is_drained

    def start(self, bad="", **options):
        self.db.sql(HANDLER)
        self.db.sql("INSERT INTO bad SELECT unnest(%s::text[])", (bad.split(),))
        self.define(**options)

    def define(self, **options):
        call(self.db, "consumer_define", "q", "q", "handle", json.dumps(options))

    def send(self, name, members='"other": 0', headers=None, content_type="application/json"):
        """`members` is the text of the body's other members."""
        body = f'{{"name": "{name}", {members}}}'.encode()
        call(self.db, "outbox_add_bytes", "", "q", body, message_id=name, content_type=content_type,
             headers=json.dumps(headers or {}))

    def state(self):
        if self.is_drained:
            self.db.sql("SELECT FROM acemq.test_drain()")
        [(seen, dead, held, is_stopped)] = self.db.sql(STATE)
        return sorted(seen), sorted(dead), sorted(held), is_stopped

    def expect(self, seen="", dead="", held="", is_stopped=False):
        """Which messages have taken effect, are dead letters, and wait as rows."""
        wanted = sorted(seen.split()), sorted(dead.split()), sorted(held.split()), is_stopped
        if not self.is_drained:
            await_until(lambda: self.state() == wanted, what=lambda: f"{wanted}, not {self.state()}")
        assert self.state() == wanted

    def cure(self):
        self.db.sql("DELETE FROM bad; SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters ORDER BY id")

    def order_of(self, names):
        query = "SELECT string_agg(name, ' ' ORDER BY n) FROM seen WHERE name = ANY (%s)"
        return self.db.value(query, (names.split(),))
