-- acemq.checks: the doctor's rows, and whether somebody is needed now.
--
-- The severities are those of monitoring/alerts.yaml, which test_doctor_alerts.py compares with this
-- view.  They are no column of doctor(), because PostgreSQL could add one only by dropping that
-- function, and with it the views that users have built on it.

-- A few checks are critical or a warning, depending on what they find.  They tell the view in a local
-- setting, so that the severity belongs to the same finding, and its readers need no other function.
CREATE OR REPLACE FUNCTION acemq._note_severity(name text, is_critical boolean) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT set_config('acemq_doctor.' || replace(name, ' ', '_'),
                      CASE WHEN is_critical THEN 'critical' ELSE 'warning' END, true)
$$;
COMMENT ON FUNCTION acemq._note_severity IS 'internal: gives acemq.checks the severity of a finding';

CREATE OR REPLACE VIEW acemq.checks AS
SELECT d."check", d.ok,
       CASE WHEN d.ok IS NOT FALSE THEN NULL
            -- These two only follow from relay_pause().
            WHEN d."check" IN ('broker', 'consumers')
                 AND pg_catalog.bool_or(d."check" = 'not paused' AND NOT d.ok) OVER () THEN 'warning'
            WHEN d."check" IN ('held keys', 'awaited releases', 'postponed keys')
            THEN pg_catalog.current_setting('acemq_doctor.' || pg_catalog.replace(d."check", ' ', '_'), true)
            WHEN d."check" IN (
                'relay', 'worker', 'library preloaded', 'broker', 'backlog', 'identity',
                'replaced broker', 'consumers',
                'shared queues', 'competing consumers', 'duplicate consumers', 'shared scopes',
                'virtual hosts', 'subscription',
                'sagas', 'stalled sagas', 'failing sagas') THEN 'critical'
            ELSE 'warning' END AS severity,
       d.detail, d.hint
FROM acemq.doctor() d;

COMMENT ON VIEW acemq.checks IS 'the rows of doctor(), each with its severity';
COMMENT ON COLUMN acemq.checks."check" IS 'the name of the check';
COMMENT ON COLUMN acemq.checks.ok IS 'whether it passes';
COMMENT ON COLUMN acemq.checks.severity IS
    'critical: somebody is needed now; warning: it can wait for the morning; null if it passes';
COMMENT ON COLUMN acemq.checks.detail IS 'what it has found';
COMMENT ON COLUMN acemq.checks.hint IS 'what to do; null if it passes';
