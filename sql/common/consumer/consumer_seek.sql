-- consumer_seek(), which moves a stream reader.

-- A route commits by itself, perhaps after the seek, and may keep its keys in another database.  So
-- reading again would neither be exact nor be sure to rebuild anything.
CREATE OR REPLACE FUNCTION acemq._check_endpoint_seek(
    c acemq.consumer, p acemq.consumer_position, target text)
    RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    start constant text := coalesce(p.start, acemq._stream_start(c.stream_offset));
    reached constant bigint := acemq._stream_reached(p.handled, replace(start, 'first', '0'));
    -- That is how a deploy keeps a new endpoint from inheriting a position.
    confirms_start constant boolean :=
        p.consumer IS NULL AND target = start AND (acemq._open_deploy()).name IS NOT NULL;
BEGIN
    IF target = 'next' OR acemq._stream_reached(NULL, target) >= reached OR confirms_start THEN
        RETURN;
    END IF;
    RAISE feature_not_supported USING
        MESSAGE = format('endpoint "%s" can seek only to "next" or to a later offset', c.name),
        DETAIL = coalesce('It continues at offset ' || reached + 1 || '.', 'It has no offset yet.'),
        HINT = 'To read earlier messages, define a second endpoint.  That repeats their requests.';
END
$$;
COMMENT ON FUNCTION acemq._check_endpoint_seek IS 'internal: refuses a seek that could take an endpoint back';

CREATE OR REPLACE FUNCTION acemq._consumer_seek(caller acemq._caller, name text, stream_offset text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c constant acemq.consumer := acemq._consumer_for_update(caller, name);
    problem constant text :=
        coalesce((SELECT s.problem FROM acemq._all_consumer_stats() s WHERE s.id = c.id), '');
    is_overtaken constant boolean := starts_with(problem, acemq._error_text('stream_discarded'));
    is_lost constant boolean := is_overtaken OR starts_with(problem, acemq._error_text('stream_replaced'));
    old acemq.consumer_position;
    target text;
BEGIN
    IF c.stream_offset IS NULL THEN
        RAISE wrong_object_type USING MESSAGE = format('consumer "%s" is not a stream reader', name),
            HINT = 'Only a consumer that was created with stream_offset can seek.';
    END IF;
    target := acemq._stream_start(acemq._stream_offset(stream_offset));
    SELECT * INTO old FROM acemq.consumer_position WHERE consumer = c.id FOR UPDATE;
    IF acemq._is_endpoint(c.handler) AND NOT is_lost THEN
        PERFORM acemq._check_endpoint_seek(c, old, target);
    END IF;

    -- A rebuild needs the whole history, and a reader from offset 0 stops if the stream begins later.
    -- One that retention has overtaken has already reported that.
    INSERT INTO acemq.consumer_position AS p (consumer, start)
    VALUES (c.id, CASE WHEN target = 'first' AND NOT is_overtaken THEN '0' ELSE target END)
    ON CONFLICT (consumer) DO UPDATE
    SET epoch = p.epoch + 1, handled = NULL, fingerprint = NULL, start = excluded.start, error = NULL;
    UPDATE acemq.consumer t SET skips = NULL WHERE t.name = c.name AND t.skips IS NOT NULL;

    -- What is read again takes effect again.  But a lost stream is not read again: it may have been
    -- filled anew with messages that the reader has handled.
    IF c.idempotency_key = 'none' OR target IN ('last', 'next') OR is_lost OR acemq._is_endpoint(c.handler) THEN
        RETURN;
    ELSIF starts_with(target, '@') THEN
        PERFORM acemq._forget_keys(c.idempotency_scope, to_timestamp(substr(target, 2)::bigint));
    ELSIF (nullif(target, 'first')::bigint > acemq._stream_reached(old.handled, old.start)) IS NOT TRUE THEN
        PERFORM acemq._forget_keys(c.idempotency_scope);
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._consumer_seek IS 'internal: consumer_seek() on behalf of the caller';
