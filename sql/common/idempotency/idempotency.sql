-- A uuid key is its text in lower case.  An untyped literal still picks the text form.

CREATE OR REPLACE FUNCTION acemq.idempotency_claim(key uuid, lease interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS acemq.claim LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_claim(key::text, lease, owner);
COMMENT ON FUNCTION acemq.idempotency_claim(uuid, interval, text) IS 'idempotency_claim for a uuid key';

CREATE OR REPLACE FUNCTION acemq.idempotency_first_time(key uuid, lease interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_first_time(key::text, lease, owner);
COMMENT ON FUNCTION acemq.idempotency_first_time(uuid, interval, text) IS 'idempotency_first_time for a uuid key';

CREATE OR REPLACE FUNCTION acemq.idempotency_confirm(key uuid, retention interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_confirm(key::text, retention, owner);
COMMENT ON FUNCTION acemq.idempotency_confirm(uuid, interval, text) IS 'idempotency_confirm for a uuid key';

CREATE OR REPLACE FUNCTION acemq.idempotency_forget(key uuid, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_forget(key::text, owner);
COMMENT ON FUNCTION acemq.idempotency_forget(uuid, text) IS 'idempotency_forget for a uuid key';

CREATE OR REPLACE FUNCTION acemq.idempotency_confirmed(key uuid)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_confirmed(key::text);
COMMENT ON FUNCTION acemq.idempotency_confirmed(uuid) IS 'idempotency_confirmed for a uuid key';
