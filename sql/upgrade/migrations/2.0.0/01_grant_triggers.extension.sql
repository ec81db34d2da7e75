-- A database of 0.1.0 or 0.2.0 does not have these.
DROP EVENT TRIGGER IF EXISTS acemq_before_grant;
DROP EVENT TRIGGER IF EXISTS acemq_after_grant;
