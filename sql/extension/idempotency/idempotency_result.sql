-- Requests and their results.  sql/common/idempotency/idempotency_result.sql has the rule.
--
-- These are in C, so that they see past the caller's snapshot, as the other calls of the store do,
-- and run no code of a role to which acemq.idempotency was transferred.

CREATE OR REPLACE FUNCTION acemq.idempotency_begin(
    key text, request text, lease interval DEFAULT NULL, owner text DEFAULT NULL,
    OUT claim acemq.claim, OUT result text)
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_idempotency_begin';
COMMENT ON FUNCTION acemq.idempotency_begin(text, text, interval, text) IS
    'claims a key for a request, as idempotency_claim() does, and returns the stored result to a duplicate. Raises AQ012 if the key has another request';

CREATE OR REPLACE FUNCTION acemq.idempotency_finish(
    key text, result text, retention interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_idempotency_finish';
COMMENT ON FUNCTION acemq.idempotency_finish(text, text, interval, text) IS
    'confirms a key, as idempotency_confirm() does, and stores the result of the request that this owner has begun';

CREATE OR REPLACE FUNCTION acemq._key_recorded_at(key text) RETURNS timestamptz
    LANGUAGE c STRICT STABLE AS 'MODULE_PATHNAME', 'acemq_key_recorded_at';
COMMENT ON FUNCTION acemq._key_recorded_at IS
    'internal: when an idempotency key was last claimed or confirmed; null if it has no row';

-- It raises an error if the table was transferred, because the purge runs as a superuser.
CREATE OR REPLACE FUNCTION acemq._has_results() RETURNS boolean
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_has_results';
COMMENT ON FUNCTION acemq._has_results IS 'internal: false if acemq.idempotency_result has no pages';
