-- Which received messages have a JSON schema, and which of its versions a consumer knows.
--
-- This is the rule for all that receive: SQL handlers, endpoints and test_drain().  A host may
-- skip it only for a type without validators, or for a payload that fits its own version, if
-- _sure_versions() allows that.

-- ---- the versions that a consumer knows ----

-- It is the next version that the deploy's file registers, or else the newest.  A file that has none
-- any more has those of the migrations, or else 0.  Null if the file or only a migration has the version
-- itself, or if the deploy has never registered the subject.  The planner inlines this.
CREATE OR REPLACE FUNCTION acemq._nearest_named(deploy text, subject text, version integer)
    RETURNS TABLE (nearest integer) LANGUAGE sql STABLE
AS $$
    SELECT CASE WHEN bool_or(d.deploy = $1) AND NOT bool_or(is_own AND d.version = $3)
                     AND bool_and(is_migrated) FILTER (WHERE d.version = $3) IS NOT TRUE
                THEN coalesce(min(d.version) FILTER (WHERE is_own AND d.version > $3),
                              max(d.version) FILTER (WHERE is_own),
                              max(least(d.version, $3)) FILTER (WHERE is_migrated), 0) END
    FROM acemq.deploy_schema d,
         LATERAL (SELECT d.is_named AND d.deploy = $1, d.is_named AND d.deploy = '') f (is_own, is_migrated)
    WHERE d.subject = $2
$$;
COMMENT ON FUNCTION acemq._nearest_named IS
    'internal: the version that a deploy registers in place of that of a message';

-- Of a subject that is not in the result, all versions are sure.
CREATE OR REPLACE FUNCTION acemq._sure_versions(deploy text, consumer uuid) RETURNS jsonb
    LANGUAGE plpgsql STABLE SET jit = off
AS $$
DECLARE
    own_name constant text := (SELECT c.name FROM acemq.consumer c WHERE c.id = $2);
BEGIN
    RETURN (
        SELECT jsonb_object_agg(subject, ARRAY(
            SELECT v.version FROM acemq.schema_validator v, acemq._nearest_named($1, v.subject, v.version)
            WHERE v.subject = limited.subject
              AND (nearest IS NULL
                   OR acemq._nearest_for(own_name, $1, v.subject COLLATE "default", v.version) IS NULL)))
        FROM (SELECT DISTINCT d.subject FROM acemq.deploy_schema d WHERE d.deploy = $1) limited);
END $$;
COMMENT ON FUNCTION acemq._sure_versions IS
    'internal: for each subject, the versions that a consumer takes whenever their payload fits';

-- It is 0 if the message would pass unchecked, and null if no known schema can read it.  This must
-- agree with _received_refusal(), because a message that waits goes on when the result changes.
CREATE OR REPLACE FUNCTION acemq._reading_schema(
    consumer text, deploy text, subject text, version integer, oldest_reader bigint)
    RETURNS bigint LANGUAGE plpgsql STABLE
AS $$
BEGIN
    RETURN (SELECT CASE WHEN NOT c.is_enforced OR NOT c.has_validator AND c.chosen IS NOT NULL THEN 0
                        WHEN c.chosen IS NOT NULL THEN c.id END
            FROM acemq._schema_choice($3, $4, true, acemq._nearest_for($1, $2, $3, $4), $5) c);
END $$;
COMMENT ON FUNCTION acemq._reading_schema IS
    'internal: the id of the schema against which a consumer checks a version';

-- ---- messages that repeat the type of another ----

-- A step sends its result under the type of the message that began the run.
CREATE OR REPLACE FUNCTION acemq._is_step_result(envelope jsonb) RETURNS boolean
    LANGUAGE plpgsql STABLE
AS $$
BEGIN
    IF jsonb_exists(envelope, 'acemq-routing-slip') THEN
        RETURN (envelope ->> 'acemq-routing-slip')::jsonb #> '{done, 0}' IS NOT NULL;
    END IF;
    RETURN (envelope ->> 'route_position')::bigint > 0 IS TRUE;
EXCEPTION WHEN data_exception OR program_limit_exceeded OR feature_not_supported THEN
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq._is_step_result IS
    'internal: whether a message has been through a step of its routing slip';

-- acemq marks its replies, and all that a saga gets from others are replies.  The mark counts only on
-- the default exchange, because a handler may pass it on to an event.  The library for .NET marks
-- nothing, and its reply looks like any message that a handler sends to a queue.  What tells them apart
-- is that our requests of that type name this queue.
CREATE OR REPLACE FUNCTION acemq._is_reply(subject text, envelope jsonb) RETURNS boolean
    LANGUAGE plpgsql STABLE
AS $$
BEGIN
    RETURN envelope @> '{"is_for_saga": true}'
        OR concat(envelope ->> 'exchange') = '' AND jsonb_exists(envelope, 'acemq-is-reply')
        OR concat(envelope ->> 'exchange', envelope ->> 'reply_to') = ''
           AND envelope ->> 'causation_id' IS NOT NULL
           AND EXISTS (SELECT FROM acemq.reply_queue r
                       WHERE r.subject = $1 AND r.queue = envelope ->> 'routing_key');
END $$;
COMMENT ON FUNCTION acemq._is_reply IS 'internal: whether a message answers a request of its type';

-- ---- the check ----

-- As attempt_schema_envelope(), for callers that have the message as a value.
CREATE OR REPLACE FUNCTION acemq._schema_envelope(m acemq.message, consumer text, is_for_saga boolean)
    RETURNS text LANGUAGE sql STABLE
AS $$
    SELECT (coalesce(m.headers, '{}') || jsonb_build_object(
        'consumer', consumer, 'is_for_saga', is_for_saga,
        'exchange', m.exchange, 'routing_key', m.routing_key,
        'causation_id', m.causation_id, 'reply_to', m.reply_to,
        'may_lack_payload', NOT acemq._is_json_type(m.content_type),
        'route_position', m.properties -> 'route_position'))::text
$$;
COMMENT ON FUNCTION acemq._schema_envelope IS
    'internal: what _received_refusal() needs to know of a message besides its type and body';

-- `envelope` is a JSON object, which attempt_schema_envelope() describes.  Most messages fit, and do not
-- need it parsed.  The function is stable, so that it reads with the snapshot of validator_ask().
--
-- A body that is not JSON has no schema.  JSON that jsonb cannot hold is parked, or goes to a handler of
-- bytea.  Only if its content type says nothing would a handler of acemq.message get it with a null
-- payload, so it is refused here.
CREATE OR REPLACE FUNCTION acemq._received_refusal(
    deploy text, subject text, version integer, body bytea, envelope text)
    RETURNS acemq._refusal LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    payload jsonb;
    refusal acemq._refusal;
    validator acemq._validator;
    nearest_named integer;
    facts jsonb;
    oldest_reader bigint;
BEGIN
    -- Nearly every body parses, and this is cheaper than a call.
    BEGIN
        payload := convert_from(acemq._without_bom(body), 'UTF8')::jsonb;
    EXCEPTION WHEN data_exception OR feature_not_supported OR program_limit_exceeded OR out_of_memory
                   OR internal_error THEN
        IF NOT (envelope::jsonb @> '{"may_lack_payload": true}' AND acemq._is_json_document(body)) THEN
            payload := acemq._schema_payload(body);
            IF payload IS NULL THEN
                RETURN NULL;
            END IF;
        END IF;
    END;
    -- The row as one value would also fetch the large columns, which most messages do not need.
    SELECT * INTO validator FROM acemq._validators() v WHERE v.subject = $2 AND v.version = $3;
    PERFORM FROM acemq.deploy_schema d
    WHERE d.subject = $2 AND d.deploy = $1 AND d.version = $3 AND d.is_named;
    IF NOT FOUND AND deploy IS NOT NULL THEN
        SELECT nearest INTO nearest_named FROM acemq._nearest_named($1, $2, $3);
    END IF;
    IF nearest_named IS NULL AND acemq._validator_accepts(validator, payload) THEN
        RETURN NULL;
    END IF;

    facts := envelope::jsonb;
    IF acemq._is_reply(subject, facts) OR acemq._is_step_result(facts) THEN
        RETURN NULL;
    END IF;
    oldest_reader := substring(facts ->> 'acemq-oldest-reader' FROM '^[0-9]{1,18}$')::bigint;
    IF nearest_named IS NOT NULL THEN
        nearest_named := acemq._nearest_for(facts ->> 'consumer', deploy, subject, version);
    END IF;
    refusal := acemq._schema_verdict(subject, version, payload, true, true, nearest_named, oldest_reader);
    IF refusal.sqlstate = 'AQ001' THEN
        refusal.awaits := acemq._awaited_schema(facts ->> 'consumer', deploy, subject, version, oldest_reader);
    END IF;
    IF payload IS NULL AND refusal.sqlstate = '22023' THEN
        refusal.message := format('%s (%s)', refusal.message,
                                  (acemq._parse_payload(acemq._without_bom(body))).problem);
    END IF;
    RETURN refusal;
END $$;
COMMENT ON FUNCTION acemq._received_refusal IS
    'internal: why a consumer''s handler must not get a message; null if it may';

-- acemq-relay asks only about the subjects that it knows.  This tells it whether it knows them all.
CREATE OR REPLACE FUNCTION acemq._subjects_digest() RETURNS bigint
    LANGUAGE plpgsql STABLE SET jit = off
AS $$
BEGIN
    RETURN hash_array_extended(ARRAY(SELECT DISTINCT subject FROM acemq.schema_validator ORDER BY 1), 0);
END $$;
COMMENT ON FUNCTION acemq._subjects_digest IS 'internal: a number that changes with the checked subjects';
