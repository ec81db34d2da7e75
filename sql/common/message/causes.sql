-- The causes of failures, as core/verdict/cause.h names them.

CREATE OR REPLACE FUNCTION acemq._conflict_cause(mark text) RETURNS text LANGUAGE sql IMMUTABLE
    RETURN CASE WHEN starts_with(mark COLLATE "C", 'discarded:') THEN 'discarded' ELSE 'id_conflict' END;
COMMENT ON FUNCTION acemq._conflict_cause IS 'internal: the cause that goes with _id_conflict()';

CREATE OR REPLACE FUNCTION acemq._refusal_cause(refusal acemq._refusal) RETURNS text
    LANGUAGE sql IMMUTABLE
    RETURN CASE WHEN (refusal).awaits IS NOT NULL THEN 'unknown_version'
                WHEN (refusal).message IS NOT NULL THEN 'invalid' END;
COMMENT ON FUNCTION acemq._refusal_cause IS 'internal: the cause that goes with _received_refusal()';

-- `position_error` and `position_stop` are from a stream reader's position.
CREATE OR REPLACE FUNCTION acemq._stop_record(stopped jsonb, position_error text, position_stop jsonb)
    RETURNS jsonb LANGUAGE sql IMMUTABLE
    RETURN CASE WHEN position_error IS NULL THEN stopped ELSE position_stop END;
COMMENT ON FUNCTION acemq._stop_record IS 'internal: the record of a consumer''s stop; null if it has none';
