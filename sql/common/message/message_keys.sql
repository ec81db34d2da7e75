-- What a consumer does with an idempotency key that it already has.  bgworker/handler/admit.c has the
-- same rules for the extension's handlers.
--
-- A sender may give two events one id, such as that of their order, and the second must not vanish as a
-- duplicate.  So a key that is a message's id is stored with a mark of the message's type.  The mark is
-- in claimed_by, which the AceMQ libraries neither read nor keep once a key is confirmed.
--
-- In these functions `type` is null if the key is not the id, or if the message states no type.
-- A `key` is the stored one, from _scoped_key().
--
-- _key_verdict() is the rule.  _key_verdicts() applies it to a set of messages without writing, and
-- _record_keys() also acts on it.  Most keys are new and need no rule, so acemq-relay's functions first
-- insert them with a statement of their own.
--
-- The extension's table may have been transferred together with the outbox, so it is reached through
-- _on_outbox().  In the plain install that function plans each statement anew, which is too slow for
-- every duplicate.  So each install has its own _stored_key() and _renew_keys().

-- As stored_key() in bgworker/handler/admit.c.
CREATE OR REPLACE FUNCTION acemq._scoped_key(scope text, key text) RETURNS text LANGUAGE sql STABLE AS $$
    -- Without a FROM clause, so that it is inlined.
    SELECT CASE WHEN scope = '' THEN '' ELSE scope || ':' END
        || CASE WHEN length(scope) + (scope <> '')::integer + length(key) <= 255 THEN key
                ELSE encode(sha256(convert_to(key, 'UTF8')), 'hex') END
$$;
COMMENT ON FUNCTION acemq._scoped_key IS 'internal: a consumer''s key as acemq.idempotency holds it';

CREATE OR REPLACE FUNCTION acemq._type_mark(type text) RETURNS text LANGUAGE sql STABLE
    RETURN 'type:' || CASE WHEN length(type) <= 59 THEN type
                           ELSE left(encode(sha256(convert_to(type, 'UTF8')), 'hex'), 59) END;
COMMENT ON FUNCTION acemq._type_mark IS 'internal: what a consumer stores in claimed_by of a new key';

CREATE OR REPLACE FUNCTION acemq._id_conflict(mark text, type text) RETURNS text LANGUAGE sql STABLE
    RETURN CASE WHEN starts_with(mark COLLATE "C", 'discarded:') THEN acemq._error_text('discarded')
                WHEN starts_with(mark COLLATE "C", 'type:') AND mark COLLATE "C" <> acemq._type_mark(type)
                THEN 'its id is already used by a message of the type "' || substr(mark, 6)
                     || '", so give each event an id of its own' END;
COMMENT ON FUNCTION acemq._id_conflict IS
    'internal: why a message is no duplicate of the confirmed key with this mark; null if it is one';

-- A copy of a discarded message must not take effect after the messages that were behind it.  So the
-- discard of a row with a lane confirms its key with this mark.  Consumers reject every message with
-- that key.  It may have been sent on purpose, so it becomes a dead letter.  An equal copy holds no
-- ordering key, because a person has already decided not to wait for it.
CREATE OR REPLACE FUNCTION acemq._discard_mark(body bytea) RETURNS text LANGUAGE sql IMMUTABLE
    RETURN 'discarded:' || left(encode(sha256(body), 'hex'), 40);
COMMENT ON FUNCTION acemq._discard_mark IS 'internal: what a discard stores in claimed_by';

-- The first three arguments are the key's row, or null if it has none.  The verdict is one of these:
--
--   new           the key has no row, or a claim that has expired
--   in_progress   somebody has claimed it
--   duplicate     it is confirmed.  It counts until it is purged, even if it has expired
--   reused        it is confirmed for another event, as _id_conflict() explains
CREATE OR REPLACE FUNCTION acemq._key_verdict(
    state text, mark text, expires_at timestamptz, type text, at timestamptz)
    RETURNS text LANGUAGE sql STABLE
    RETURN CASE WHEN state COLLATE "C" = 'CONFIRMED'
                THEN CASE WHEN acemq._id_conflict(mark, type) IS NULL THEN 'duplicate'
                          ELSE 'reused' END
                WHEN expires_at > at THEN 'in_progress'
                ELSE 'new' END;
COMMENT ON FUNCTION acemq._key_verdict IS 'internal: what the row of its key means for a message';

-- A message without a key is new.  This function is inlined, so its caller must turn off
-- enable_seqscan.
CREATE OR REPLACE FUNCTION acemq._key_verdicts(keys text[], types text[], at timestamptz)
RETURNS TABLE (place integer, key text, type text, verdict text, mark text, expires_at timestamptz)
    LANGUAGE sql STABLE
AS $$
    SELECT k.place::integer, k.key, k.type,
           acemq._key_verdict(s.state, s.mark, s.expires_at, k.type, at), s.mark, s.expires_at
    FROM unnest(keys, types) WITH ORDINALITY AS k (key, type, place)
    LEFT JOIN LATERAL acemq._stored_key(k.key) s ON true
$$;
COMMENT ON FUNCTION acemq._key_verdicts IS 'internal: the verdict on each of a set of messages';

CREATE OR REPLACE FUNCTION acemq._key_marks(keys text[]) RETURNS jsonb
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN jsonb_object_agg(key, mark) FROM acemq._on_outbox($q$
        SELECT message_id::text, claimed_by::text FROM acemq.idempotency
        WHERE message_id = ANY (($1 #>> '{}')::text[])
        $q$, to_jsonb(keys::text)) AS r (key text, mark text);
END $$;
COMMENT ON FUNCTION acemq._key_marks IS 'internal: the marks of these idempotency keys, by key';

-- The condition is the verdict new once more, because another transaction may have come first.
-- Of equal keys, the first gives its mark.
CREATE OR REPLACE FUNCTION acemq._confirm_new_keys(keys text[], marks text[], retention interval)
    RETURNS text[] LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
BEGIN
    RETURN ARRAY(SELECT key FROM acemq._on_outbox($q$
        INSERT INTO acemq.idempotency AS old (message_id, state, claimed_by, recorded_at, expires_at)
        SELECT DISTINCT ON (key) key, 'CONFIRMED', mark,
               ($1 ->> 'at')::timestamptz, ($1 ->> 'until')::timestamptz
        FROM unnest(($1 ->> 'keys')::text[], ($1 ->> 'marks')::text[])
             WITH ORDINALITY AS k (key, mark, place)
        ORDER BY key, place
        ON CONFLICT (message_id) DO UPDATE
        SET state = excluded.state, claimed_by = excluded.claimed_by,
            recorded_at = excluded.recorded_at, expires_at = excluded.expires_at
        WHERE old.state <> 'CONFIRMED' AND old.expires_at <= excluded.recorded_at
        RETURNING message_id::text
        $q$, jsonb_build_object('keys', keys::text, 'marks', marks::text,
                                'at', at, 'until', at + retention)) AS r (key text));
END $$;
COMMENT ON FUNCTION acemq._confirm_new_keys IS
    'internal: confirms the keys that are missing or whose claim has expired, and returns them';

-- A sender repeats a message for as long as another subscriber's queue refuses it, which can outlast the
-- retention.  Only a key in the second half of that costs a write.  _renew_keys() leaves its recorded_at,
-- because a stored result and a stream reader's seek go by that.
CREATE OR REPLACE FUNCTION acemq._renewal_limit(at timestamptz, retention interval)
    RETURNS timestamptz LANGUAGE sql STABLE
    RETURN at + retention / 2;
COMMENT ON FUNCTION acemq._renewal_limit IS
    'internal: the key of a duplicate is renewed if it expires before this time';

-- Confirms the new keys of messages that are about to be handled, and renews those of duplicates.
-- `written` has the keys that the caller has just inserted.  Such a key belongs to the first message
-- that has it, and the later ones are judged by its row.
--
-- The results name messages by their positions.  If one is in progress or reused, the caller must
-- roll back.  `reason` explains one of the reused ones, not always the first.
CREATE OR REPLACE FUNCTION acemq._record_keys(
    keys text[], types text[], retention interval, written text[],
    OUT duplicates integer[], OUT is_in_progress boolean, OUT first_reused integer, OUT reason text)
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    at timestamptz;
    new_places integer[];
    first_expiry timestamptz;
BEGIN
    FOR pass IN 1 .. 2 LOOP
        at := clock_timestamp();
        SELECT array_agg(place ORDER BY place) FILTER (WHERE verdict = 'duplicate'),
               array_agg(place) FILTER (WHERE verdict = 'new'),
               -- A key that is still new after the first pass was lost to another transaction.
               bool_or(verdict IN ('in_progress', 'new')),
               min(place) FILTER (WHERE verdict = 'reused'),
               min(acemq._id_conflict(mark, type)) FILTER (WHERE verdict = 'reused'),
               min(expires_at)
        INTO duplicates, new_places, is_in_progress, first_reused, reason, first_expiry
        FROM (SELECT *, min(place) OVER (PARTITION BY key) AS first
              FROM acemq._key_verdicts(keys, types, at) WHERE key IS NOT NULL) v
        WHERE place > first OR key NOT IN (SELECT unnest(written));

        EXIT WHEN new_places IS NULL OR pass = 2;
        written := written || (
            SELECT acemq._confirm_new_keys(array_agg(key ORDER BY place),
                                           array_agg(acemq._type_mark(type) ORDER BY place), retention)
            FROM unnest(keys, types) WITH ORDINALITY AS k (key, type, place)
            WHERE place IN (SELECT unnest(new_places)));
    END LOOP;

    IF first_reused IS NULL AND NOT is_in_progress
       AND first_expiry < acemq._renewal_limit(at, retention) THEN
        PERFORM acemq._renew_keys(keys, retention);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._record_keys IS
    'internal: confirms the new keys of messages, and tells which messages are not new';

-- An object or an array is hashed.  content_field() in the extension takes its binary form instead,
-- which tells the same values apart.
CREATE OR REPLACE FUNCTION acemq._field_key(field jsonb) RETURNS text LANGUAGE sql STABLE
    RETURN CASE WHEN jsonb_typeof(field) IN ('object', 'array')
                THEN encode(sha256(convert_to(field::text, 'UTF8')), 'hex')
                ELSE nullif(field #>> '{}', '') END;
COMMENT ON FUNCTION acemq._field_key IS 'internal: a field of a payload as a key, without the scope';

-- A stored selector may be a single name with a comma in it.
CREATE OR REPLACE FUNCTION acemq._selector_parts(selector text) RETURNS text[]
    LANGUAGE plpgsql IMMUTABLE STRICT
AS $$
DECLARE
    parts constant text[] := regexp_split_to_array(selector, ', *');
BEGIN
    IF EXISTS (SELECT FROM unnest(parts) p
               WHERE p !~ '^(id|correlation_id|routing_key|(header|property|payload):.*)$') THEN
        RETURN ARRAY[selector];
    END IF;
    RETURN parts;
END $$;
COMMENT ON FUNCTION acemq._selector_parts IS 'internal: the parts of a compound selector';

-- As core/message/selector.c.  Null if a part is missing; a header counts only if it is a string or a
-- whole number.
CREATE OR REPLACE FUNCTION acemq._selected_key(selector text, m acemq.message) RETURNS text
    LANGUAGE plpgsql STABLE STRICT
AS $$
DECLARE
    part text;
    name text;
    header jsonb;
    key text;
    keys text[];
BEGIN
    FOREACH part IN ARRAY acemq._selector_parts(selector) LOOP
        name := substr(part, strpos(part, ':') + 1);
        header := CASE WHEN part LIKE 'header:%' THEN m.headers -> name END;
        key := CASE
            WHEN part IN ('id', 'header:x-acemq-id') THEN m.id
            WHEN part IN ('correlation_id', 'header:x-acemq-correlation') THEN m.correlation_id
            WHEN part = 'routing_key' THEN m.routing_key
            WHEN part = 'header:x-acemq-causation' THEN m.causation_id
            WHEN part = 'header:x-acemq-type' THEN m.type
            WHEN part = 'header:x-acemq-origin' THEN m.origin
            WHEN part = 'header:x-acemq-version' THEN m.version::text
            WHEN part LIKE 'payload:%' THEN acemq._field_key(m.payload #> string_to_array(name, '.'))
            WHEN part LIKE 'property:%' THEN m.properties ->> name
            WHEN jsonb_typeof(header) = 'string' THEN header #>> '{}'
            -- A floating-point number counts as far as it is exact.
            WHEN jsonb_typeof(header) = 'number' THEN (
                SELECT trunc(n)::text FROM CAST(header AS numeric) n
                WHERE scale(n) = 0 OR n = trunc(n) AND abs(n) <= 2::numeric ^ 53) END;
        IF concat(key) = '' THEN
            RETURN NULL;
        END IF;
        keys := keys || (octet_length(key) || ':' || key);
    END LOOP;
    RETURN CASE cardinality(keys) WHEN 1 THEN key ELSE array_to_string(keys, ',') END;
END $$;
COMMENT ON FUNCTION acemq._selected_key IS
    'internal: the value that a selector such as idempotency_key takes from a message';
