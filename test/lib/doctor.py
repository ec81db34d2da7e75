"""Users alert on acemq.doctor(), so it must be clean once the faults of a test are over.

    await_clean_doctor(db)
    await_clean_doctor(db, idle=LONGEST_TIMEOUT)    # a soak: it must also stay clean while nothing happens

`db` is anything whose method sql(query) returns rows.
"""

import pathlib
import re
import time

import psycopg2

from checks import await_until

LONGEST_TIMEOUT = 320  # seconds; no check waits longer than five minutes and one count of the queues


def findings(db):
    """The details of the checks that fail, by name."""
    return dict(db.sql('SELECT "check", detail FROM acemq.doctor() WHERE NOT ok'))


def await_clean_doctor(db, wait=60, idle=0, except_for=()):
    """Wait until every check passes, and then require that for `idle` seconds.

    `except_for` names the checks whose cause the test has left in place on purpose.
    """
    def unexpected():
        return {check: detail for check, detail in findings(db).items() if check not in except_for}

    await_until(lambda: not unexpected(), wait, lambda: f"a clean doctor, which says {unexpected()}", 0.2,
                (psycopg2.OperationalError, psycopg2.InterfaceError))
    began = time.monotonic()
    while time.monotonic() < began + idle:
        time.sleep(1)
        found = unexpected()
        assert not found, f"after {time.monotonic() - began:.0f} idle seconds the doctor says {found}"


def discard_dead_letters(db):
    """The doctor must report the rows that a test has left in acemq.dead_letters on purpose.  Then they are removed."""
    if db.sql("SELECT FROM acemq.dead_letters LIMIT 1"):
        assert "in acemq.dead_letters" in findings(db).get("dead letters", "")
        db.sql("SELECT count(acemq.dead_letter_discard(id)) FROM acemq.dead_letters")


def await_finding(db, check, text="", wait=60):
    """Wait until this check fails with the text in its detail; the detail."""
    def detail():
        found = findings(db).get(check)
        return found is not None and text in found and found

    return await_until(detail, wait, lambda: f"{check!r} fails with {text!r}; the doctor says {findings(db)}", 0.2)


def hint(db, check):
    [(text,)] = db.sql('SELECT hint FROM acemq.doctor() WHERE "check" = %s', (check,))
    return text


def statements(db, check):
    """What the hint says to run; nothing if the check passes.  It is taken to apply to every group and error."""
    printed = re.findall(r"(?:run|with) (SELECT .*?[;.])(?=  |$)", hint(db, check) or "")
    filled = []
    for statement in printed:
        if "THE_GROUP" in statement:
            groups = db.sql("SELECT error_group FROM acemq.dead_letter_groups ORDER BY first_id")
            filled += [statement.replace("THE_GROUP", group) for (group,) in groups]
        else:
            filled.append(statement.replace("%THE_ERROR%", "*"))
    return filled


def documented(heading):
    """The checks that the manual lists under "Pages" or "Tickets", each with its cell of rules."""
    page = (pathlib.Path(__file__).parents[2] / "docs/reference/doctor.md").read_text()
    table = page.split(f"## {heading}\n")[1].split("\n## ")[0]
    return {check: rules for checks, rules in re.findall(r"^\| (`.*?) \| .* \| (.*) \|$", table, re.M)
            for check in re.findall("`(.*?)`", checks)}
