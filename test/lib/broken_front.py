"""Breaks the shortcuts of a claim (sql/plain/relay/shortcuts.sql), to show that a test reaches that for a backlog."""

CHECKS = {"failed": "has_failed OR ", "leased": "leased_until IS NOT NULL OR "}


def ignore_lanes(db, kind):
    """Only _take_front() gets the faulty copy of _front()."""
    front, take = (db.value("SELECT pg_get_functiondef(%s::regproc)", (name,))
                   for name in ("acemq._front", "acemq._take_front"))
    assert front.count(CHECKS[kind]) == 1
    db.sql(f"{front.replace(CHECKS[kind], '')}; {take}".replace("acemq._front(", "acemq._broken_front("))
