-- Stream readers: their positions, and consumer_seek().

CREATE OR REPLACE FUNCTION acemq._stream_reader_changed() RETURNS trigger
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF TG_OP = 'INSERT' AND NOT current_setting('row_security')::boolean THEN
        PERFORM acemq._fence_for_restore();
    END IF;
    IF TG_OP = 'DELETE' THEN
        DELETE FROM acemq.consumer_position WHERE consumer = OLD.id;
        RETURN OLD;
    ELSIF TG_OP = 'INSERT' AND NEW.stream_offset IS NOT NULL THEN
        NEW.stream_offset := acemq._stream_offset(NEW.stream_offset);
    ELSIF TG_OP = 'UPDATE' AND NOT NEW.paused THEN
        UPDATE acemq.consumer_position SET error = NULL WHERE consumer = NEW.id AND error IS NOT NULL;
    END IF;
    RETURN NEW;
END
$$;
COMMENT ON FUNCTION acemq._stream_reader_changed IS 'internal: the trigger stream_reader of acemq.consumer';

CREATE OR REPLACE FUNCTION acemq._consumer_seek(caller acemq._caller, name text, stream_offset text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c constant acemq.consumer := acemq._consumer_for_update(caller, name);
    target text;
    reached bigint;
BEGIN
    IF c.stream_offset IS NULL THEN
        RAISE wrong_object_type USING MESSAGE = format('consumer "%s" is not a stream reader', name),
            HINT = 'Only a consumer that was created with stream_offset can seek.';
    END IF;
    target := acemq._stream_start(acemq._stream_offset(stream_offset));
    SELECT coalesce(handled, substring(start FROM '^[0-9]+$')::bigint - 1) INTO reached
    FROM acemq.consumer_position WHERE consumer = c.id FOR UPDATE;
    INSERT INTO acemq.consumer_position AS p (consumer, start) VALUES (c.id, target)
    ON CONFLICT (consumer) DO UPDATE
    SET epoch = p.epoch + 1, handled = NULL, fingerprint = NULL, start = excluded.start, error = NULL;
    UPDATE acemq.consumer t SET skips = NULL WHERE t.name = c.name AND t.skips IS NOT NULL;

    -- What is read again takes effect again.  But a lost stream is not read again: it may have been
    -- filled anew with messages that the reader has handled.
    IF c.idempotency_key = 'none' OR target IN ('last', 'next') OR EXISTS (
        SELECT FROM acemq._all_consumer_stats() s
        WHERE s.id = c.id AND s.problem ^@ ANY (ARRAY[acemq._error_text('stream_discarded'),
                                                      acemq._error_text('stream_replaced')])) THEN
        RETURN;
    ELSIF starts_with(target, '@') THEN
        PERFORM acemq._forget_keys(c.idempotency_scope, to_timestamp(substr(target, 2)::bigint));
    ELSIF (nullif(target, 'first')::bigint > reached) IS NOT TRUE THEN
        PERFORM acemq._forget_keys(c.idempotency_scope);
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._consumer_seek IS 'internal: consumer_seek() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.consumer_seek(name text, stream_offset text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_seek IS
    'moves a stream reader to another position, which is first, last, next, an offset or a timestamp';
