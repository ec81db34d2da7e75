"""The doctor's statements for a consumer's incident work after each kind of deploy, and after its rollback."""

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, await_effects, call, handler
from deploying import deploy, send, service
from doctor import await_clean_doctor, await_finding, statements

UNTIL_FIXED = "IF NOT EXISTS (TABLE public.fixed) THEN RAISE 'no'; END IF;"
RENAMED = {"name": "invoicing", "idempotency_scope": "billing"}
CHANGES = {"queue": {"queue": "new"}, "name": RENAMED, "queue and name": {"queue": "new", **RENAMED},
           "handler": {"handler": "other"}, "options": {"concurrency": 2}, "removal": None}
INCIDENTS = {"rows": {"dead_letters": "table"}, "dlq": {"dead_letters": "queue"}, "stop": {"on_error": "stop"},
             "competitor": {}}
COURSES = ["incident, deploy", "incident, deploy, rollback", "deploy, incident, rollback"]


def cases():
    for incident in INCIDENTS:
        for change in CHANGES:
            for course in COURSES[1:2] if change == "removal" else COURSES:
                marks = [] if (incident, change, course) == ("rows", "queue", COURSES[0]) else [pytest.mark.long_only]
                if incident == "dlq":
                    marks.append(pytest.mark.extension_only("the plain SQL install has no replay"))
                yield pytest.param(incident, change, course, marks=marks)


@pytest.mark.long_only
@pytest.mark.parametrize("incident, change, course", list(cases()))
@pytest.mark.sampled
def test_a_hint_after_a_deploy(db, incident, change, course):
    def release(changes):
        deploy(db, *([] if changes is None else service(**{"queue": "old", **INCIDENTS[incident], **changes})))
        call(db, "topology_wait", "60 s")
        settled = "SELECT bool_and(state = 'stopped' OR moving_from IS NULL) IS NOT FALSE FROM acemq.consumers"
        await_until(lambda: db.value(settled), WAIT, interval=0.1)

    db.sql("CREATE TABLE fixed (); CREATE FUNCTION steal(jsonb) RETURNS void LANGUAGE sql AS ''")
    handler(db, UNTIL_FIXED)
    handler(db, UNTIL_FIXED, "other")
    release({})
    failed = 0 if incident == "competitor" else 12
    for event in course.split(", "):
        if event != "incident":
            release(CHANGES[change] if event == "deploy" else {})
        elif failed:
            send(db, range(failed))
            await_consumer(db, db.value("SELECT name FROM acemq.consumers"),
                           **({"state": "stopped"} if incident == "stop" else {"dead_lettered": failed}))
    if incident == "competitor":
        db.sql("""SELECT acemq.consumer_define('stray', 'elsewhere', 'steal');
                  UPDATE acemq.consumer SET queue = (SELECT queue FROM acemq.consumer WHERE name <> 'stray')
                  WHERE name = 'stray'""")

    check, text = {"stop": ("consumers", "stopped"), "competitor": ("competing consumers", "")}.get(
        incident, ("dead letters", ""))
    await_finding(db, check, text)
    db.sql("INSERT INTO fixed DEFAULT VALUES")
    for statement in statements(db, "consumers") * (check != "consumers") + statements(db, check):
        db.sql(statement)
    await_effects(db, failed, 30)
    await_clean_doctor(db)
    send(db, range(failed, failed + 5))
    assert sorted(effect["payload"]["n"] for effect in await_effects(db, failed + 5)) == list(range(failed + 5))
