-- Binary payloads and uuid keys without a cast.

-- It has no overloads, so an untyped parameter is read as bytea.
CREATE FUNCTION acemq.outbox_add_bytes(
    exchange text, routing_key text, payload bytea,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_outbox_add_bytea'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.outbox_add_bytes IS 'outbox_add for a bytea payload, also where the driver declares no type';

-- A uuid key is its text in lower case.  An untyped literal still picks the text form.

CREATE FUNCTION acemq.idempotency_claim(key uuid, lease interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS acemq.claim LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_claim(key::text, lease, owner);
COMMENT ON FUNCTION acemq.idempotency_claim(uuid, interval, text) IS 'idempotency_claim for a uuid key';

CREATE FUNCTION acemq.idempotency_first_time(key uuid, lease interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_first_time(key::text, lease, owner);
COMMENT ON FUNCTION acemq.idempotency_first_time(uuid, interval, text) IS 'idempotency_first_time for a uuid key';

CREATE FUNCTION acemq.idempotency_confirm(key uuid, retention interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_confirm(key::text, retention, owner);
COMMENT ON FUNCTION acemq.idempotency_confirm(uuid, interval, text) IS 'idempotency_confirm for a uuid key';

CREATE FUNCTION acemq.idempotency_forget(key uuid, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_forget(key::text, owner);
COMMENT ON FUNCTION acemq.idempotency_forget(uuid, text) IS 'idempotency_forget for a uuid key';

CREATE FUNCTION acemq.idempotency_confirmed(key uuid)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_confirmed(key::text);
COMMENT ON FUNCTION acemq.idempotency_confirmed(uuid) IS 'idempotency_confirmed for a uuid key';
