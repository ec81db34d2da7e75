-- What acemq-relay calls to serve consumers.  managed/handler/call.c builds one statement for each call of
-- a handler:
--
--     SELECT coalesce(acemq._consume_begin_single(...),
--                     acemq._consume_finish(..., handler((SELECT $1))::text))
--
-- The handler is named there, so it runs as the login role and never inside a SECURITY DEFINER
-- function.  The program sends the COMMIT ahead, so the only way to roll a call back is an error.
-- Those that are no failure carry the name of a data type, by which the program knows them.  See
-- also handler_session.sql and handler_changes.sql.

-- ---- checking a message ----

-- Five elements stand for each message whose type has a JSON schema: its position in the call, its
-- type, its version, its JSON and its envelope.  The program knows those types from its last poll, so
-- the first call of a round passes their digest, and is handed back if they have changed.
-- The detail of a refusal is what the message awaits, if anything.
CREATE OR REPLACE FUNCTION acemq._consume_check(deploy text, subjects bigint, checks bytea[])
    RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    refusal acemq._refusal;
BEGIN
    IF subjects IS NOT NULL AND subjects <> acemq._subjects_digest() THEN
        RAISE object_not_in_prerequisite_state USING DATATYPE = 'acemq.consumer',
            HINT = 'acemq-relay repeats the call.', MESSAGE = 'the checked subjects have changed';
    END IF;
    FOR i IN 1 .. coalesce(cardinality(checks), 0) BY 5 LOOP
        refusal := acemq._received_refusal(
            deploy COLLATE "default", convert_from(checks[i + 1], 'UTF8'),
            encode(checks[i + 2], 'escape')::integer, checks[i + 3], convert_from(checks[i + 4], 'UTF8'));
        IF refusal.message IS NOT NULL THEN
            RAISE USING ERRCODE = refusal.sqlstate, MESSAGE = refusal.message, HINT = refusal.hint,
                DATATYPE = 'acemq.schema_validator', COLUMN = encode(checks[i], 'escape'),
                DETAIL = coalesce(refusal.awaits, '');
        END IF;
    END LOOP;
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq._consume_check IS
    'internal: rolls a call back if one of its messages breaks its JSON schema';

-- ---- one call of a handler ----

-- Records the keys of the messages, of which any may be null.  Returns the positions of the
-- duplicates, or null if there is none.  It raises 55P03 if somebody else is working on a key.
--
--   not_after   calls are sent ahead in the belief that they are quick.  After this time
--               they are handed back
--   inherited   for the messages that the handler adds
--   types       of the messages, as sql/common/message/message_keys.sql needs them
--
-- A call is also handed back if its transaction is read-only, as it is after a handler's SET
-- TRANSACTION READ ONLY until the end of the round.  So a handler that fails with 25006 has caused
-- that itself.
CREATE OR REPLACE FUNCTION acemq._consume_begin(
    id uuid, generation bigint, keys text[], not_after timestamptz, inherited text,
    types text[] = NULL)
RETURNS integer[]
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s'
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
BEGIN
    PERFORM set_config('synchronous_commit', 'off', true),
            set_config('acemq_handler.message', inherited, true);
    RETURN acemq._consume_keys(id, generation, keys, types, not_after);
END $$;
COMMENT ON FUNCTION acemq._consume_begin IS
    'internal: records the idempotency keys of one call of a handler, and finds the duplicates';

-- Starting a statement costs more than running it, and each table and function in it adds to that.
-- So one small statement serves the usual message, with the retention that _consume_definitions()
-- has told the program.  It only inserts a key that has no row and is too short to be hashed.
-- _consume_keys() takes all others.
CREATE OR REPLACE FUNCTION acemq._consume_begin_single(
    id uuid, generation bigint, key text, not_after timestamptz, inherited text, retention interval,
    type text = NULL)
    RETURNS integer[]
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s'
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    stored_key text;
    ignored text;  -- an assignment is faster than PERFORM, which starts the executor
BEGIN
    ignored := set_config('synchronous_commit', 'off', true)
               || set_config('acemq_handler.message', inherited, true);
    IF octet_length(key) <= 127 AND (clock_timestamp() > not_after) IS NOT TRUE
       AND current_setting('transaction_read_only') = 'off' THEN
        INSERT INTO acemq.idempotency
        SELECT c.idempotency_scope || ':' || key, 'CONFIRMED', acemq._type_mark(type),
               CURRENT_TIMESTAMP, CURRENT_TIMESTAMP + retention
        FROM acemq.consumer c
        WHERE c.id = $1 AND c.run_as = session_user AND c.xmin::text::bigint = generation
          AND c.idempotency_scope <> ''
        ON CONFLICT (message_id) DO NOTHING RETURNING message_id INTO stored_key;
        IF FOUND THEN
            -- This needs a snapshot of its own, because the INSERT may have waited for a dead
            -- letter with this key.
            IF EXISTS (SELECT FROM acemq.dead_letter d WHERE d.key = stored_key) THEN
                PERFORM acemq._dead_letter_settle(c.name, ARRAY[stored_key])
                FROM acemq.consumer c WHERE c.id = $1 AND c.dead_letters = 'table';
            END IF;
            RETURN NULL;
        END IF;
    END IF;
    RETURN acemq._consume_keys(id, generation, ARRAY[key], ARRAY[type], not_after);
END $$;
COMMENT ON FUNCTION acemq._consume_begin_single IS
    'internal: _consume_begin() for a handler of single messages';

-- Another event under a used id rolls the call back, with an error that names its position.
CREATE OR REPLACE FUNCTION acemq._consume_keys(
    id uuid, generation bigint, keys text[], types text[], not_after timestamptz)
RETURNS integer[]
    LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
    scope text;
    retention interval;
    stored text[];
    added bigint;
    written text[];
    recorded record;
    keeps_rows text; -- the name of a consumer that has its dead letters in the table
    duplicates integer[];
BEGIN
    IF current_setting('transaction_read_only') = 'on' THEN
        RAISE object_not_in_prerequisite_state USING DATATYPE = 'acemq.consumer',
            HINT = 'acemq-relay repeats the call.',
            MESSAGE = 'the transaction is read-only';
    END IF;
    SELECT c.idempotency_scope,
           coalesce((SELECT idempotency_retention FROM acemq.settings), '24 h'),
           CASE c.dead_letters WHEN 'table' THEN c.name END INTO scope, retention, keeps_rows
    FROM acemq.consumer c
    WHERE c.id = $1 AND c.run_as = session_user AND c.xmin::text::bigint = generation;
    IF NOT FOUND OR at > not_after THEN
        RAISE object_not_in_prerequisite_state USING DATATYPE = 'acemq.consumer',
            HINT = 'acemq-relay repeats the call.',
            MESSAGE = CASE WHEN FOUND THEN 'the calls before this one were slow'
                           ELSE 'the consumer has changed' END;
    END IF;

    stored := ARRAY(SELECT acemq._scoped_key(scope, key) FROM unnest(keys) key);

    -- ON CONFLICT searches the index twice for each key, and most batches have no duplicate.
    IF cardinality(keys) > 1 THEN
        BEGIN
            INSERT INTO acemq.idempotency
            SELECT key, 'CONFIRMED', acemq._type_mark(type), at, at + retention
            FROM unnest(stored, types) AS k (key, type) WHERE key IS NOT NULL;
            GET DIAGNOSTICS added = ROW_COUNT;
        EXCEPTION WHEN unique_violation THEN
            added := NULL;
        END;
    END IF;
    IF added IS NULL THEN
        WITH inserted AS (
            INSERT INTO acemq.idempotency
            SELECT key, 'CONFIRMED', acemq._type_mark(type), at, at + retention
            FROM unnest(stored, types) AS k (key, type) WHERE key IS NOT NULL
            ON CONFLICT (message_id) DO NOTHING RETURNING message_id)
        SELECT ARRAY(SELECT message_id::text FROM inserted) INTO written;
        added := cardinality(written);
    END IF;
    IF added < cardinality(array_remove(stored, NULL)) THEN
        recorded := acemq._record_keys(stored, types, retention, written);
        IF recorded.is_in_progress THEN
            RAISE lock_not_available USING MESSAGE = 'its idempotency key is claimed',
                HINT = 'acemq-relay tries again later.';
        ELSIF recorded.first_reused IS NOT NULL THEN
            RAISE unique_violation USING MESSAGE = recorded.reason,
                HINT = 'acemq-relay rejects the message.',
                DATATYPE = 'acemq.idempotency', COLUMN = recorded.first_reused;
        END IF;
        duplicates := recorded.duplicates;
    END IF;
    IF keeps_rows IS NOT NULL THEN
        PERFORM acemq._dead_letter_settle(
            keeps_rows, CASE WHEN duplicates IS NULL THEN stored
                             ELSE acemq._consume_without(stored, duplicates) END);
    END IF;
    RETURN duplicates;
END $$;
COMMENT ON FUNCTION acemq._consume_keys IS
    'internal: records any keys of any consumer, for _consume_begin()';

CREATE OR REPLACE FUNCTION acemq._consume_without(items anyarray, positions integer[])
    RETURNS anyarray
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT array_agg(item ORDER BY place)
    FROM (SELECT unnest(items) AS item, generate_series(1, cardinality(items)) AS place) i
    WHERE place NOT IN (SELECT unnest(positions))
$$;
COMMENT ON FUNCTION acemq._consume_without IS 'internal: a batch without its duplicates';

-- ---- after a failure ----

-- The rule of _consumer_checked(), again: the function may have been replaced since.
CREATE OR REPLACE FUNCTION acemq._check_handler(c acemq.consumer) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    argument constant regtype := CASE WHEN c.takes_message THEN 'acemq.message'
                                      WHEN c.takes_body THEN 'bytea' ELSE 'jsonb' END
                                 || CASE WHEN c.batch_size IS NULL THEN '' ELSE '[]' END;
    results constant regtype[] := CASE WHEN c.batch_size IS NOT NULL THEN '{void}'
                                       WHEN c.mode = 'serve' THEN '{jsonb,json,bytea}'
                                       ELSE '{void,acemq.ack}' END;
    parts constant name[] := parse_ident(c.handler);
    -- The login may have switched to another role, by ALTER ROLE ... SET role or a pooler's SET
    -- ROLE.
    caller constant name := coalesce(nullif(current_setting('role'), 'none'), c.run_as);
    f pg_proc;
BEGIN
    SELECT p.* INTO f FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
    WHERE nspname = parts[1] AND proname = parts[2] AND pronargs = 1 AND proargtypes[0] = argument;
    IF NOT FOUND THEN
        RAISE undefined_function USING
            MESSAGE = format('function %s(%s) does not exist', c.handler, argument),
            HINT = 'Create it, or use acemq.consumer_alter().';
    ELSIF NOT has_schema_privilege(caller, f.pronamespace, 'USAGE') THEN
        RAISE insufficient_privilege USING
            MESSAGE = format('permission denied for schema %s', parts[1]),
            HINT = 'Grant the consumer''s role USAGE on it.';
    ELSIF NOT has_function_privilege(caller, f.oid, 'EXECUTE') THEN
        RAISE insufficient_privilege USING
            MESSAGE = format('permission denied for function %s', parts[2]),
            HINT = 'Grant the consumer''s role EXECUTE on it.';
    ELSIF f.prokind <> 'f' OR f.proretset OR f.prorettype <> ALL (results::oid[]) THEN
        RAISE invalid_function_definition USING
            MESSAGE = format('%s cannot be a handler', f.oid::regprocedure),
            HINT = 'Give the function its former result type, or use acemq.consumer_alter().';
    ELSIF EXISTS (SELECT FROM pg_proc
                  WHERE proname = f.proname AND pronamespace = f.pronamespace
                    AND proargtypes[0] = argument
                    AND pronargs > 1 AND pronargs - pronargdefaults <= 1) THEN
        -- SQL can call a function only by its name.
        RAISE ambiguous_function USING
            HINT = 'Drop or rename that function, or remove the default of its second argument.',
            MESSAGE = format('function %s is not unique, because another of that name has '
                             'default arguments', f.oid::regprocedure);
    ELSIF NOT (SELECT bool_and(has_function_privilege(caller, oid, 'EXECUTE')) FROM pg_proc
               WHERE pronamespace = 'acemq'::regnamespace
                 AND proname IN ('_consume_open', '_consume_outdated_at',
                                 '_consume_custom_settings', '_consume_quit_if_outdated',
                                 '_consume_begin', '_consume_begin_single', '_consume_finish',
                                 '_consume_without', '_consume_answer', '_consume_settings_since',
                                 '_consume_each', '_consume_next', '_consume_constraints',
                                 '_consume_check', '_consume_check_code')) THEN
        RAISE insufficient_privilege USING
            MESSAGE = format('role "%s" lacks a part of the privilege set consumer', caller),
            HINT = 'Call acemq.grant_access() for it again.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_handler IS
    'internal: raises an error if a consumer cannot call its handler';

-- As bgworker/handler/error_site.c: a context can quote row values, so only numbers and known names
-- are taken from it.
CREATE OR REPLACE FUNCTION acemq._error_site(context text) RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    line text;
    called text;
    sites text[];
BEGIN
    FOREACH line IN ARRAY coalesce(string_to_array(context, E'\n'), '{}') LOOP
        -- A pattern that captures is slow, so the usual line is cut at its parenthesis.
        called := CASE
            WHEN line ~ '^PL/pgSQL function [^ .("]+[(]' THEN substr(split_part(line, '(', 1), 19)
            ELSE coalesce(
                substring(line FROM '^SQL function "(.*)"'),
                replace(substring(line FROM '^PL/pgSQL function [^(]*"(([^"(]|"")+)"[(]'),
                        '""', '"'),
                substring(line FROM '^PL/pgSQL function [^(]*[ .]([^ .("]+)[(]')) END;
        CONTINUE WHEN called IS NULL OR octet_length(called) > 63 OR starts_with(called, '_consume_');
        CONTINUE WHEN NOT EXISTS (SELECT FROM pg_proc WHERE proname = called::name);
        sites := sites || (quote_ident(called) || coalesce(
            ' line ' || substring(line FROM '^PL/pgSQL [^(]*[(].*[)] line ([1-9][0-9]{0,4})( |$)'),
            ''));
        EXIT WHEN cardinality(sites) = 10;
    END LOOP;
    RETURN array_to_string(sites, ', ');
END $$;
COMMENT ON FUNCTION acemq._error_site IS
    'internal: the functions that the context of an error names, innermost first';

-- Gathers the facts about a message that has failed or cannot be handled.  It raises an error if
-- the consumer cannot work, whatever the message; without a message it is only that check.
--
--   state     changed (the consumer has), the cause if the key is reused, or else the verdict of _key_verdict()
--   problem   why the key is reused, or else why the payload is not JSON
--   awaits    what the message awaits, if `checks` are given as for _consume_check()
CREATE OR REPLACE FUNCTION acemq._consume_examine(
    id uuid, generation bigint, key text, payload bytea, context text, type text = NULL,
    checks bytea[] = NULL, OUT state text, OUT problem text, OUT site text, OUT awaits text)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '10ms'
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    c acemq.consumer;
    at timestamptz;
    stored_mark text;
BEGIN
    SELECT * INTO c FROM acemq.consumer t
    WHERE t.id = $1 AND t.run_as = session_user AND t.xmin::text::bigint = generation;
    IF NOT FOUND THEN
        state := 'changed';
        RETURN;
    END IF;
    PERFORM acemq._check_handler(c);
    problem := (acemq._parse_payload(payload)).problem;
    site := acemq._error_site(context);
    IF checks IS NOT NULL THEN
        awaits := (acemq._received_refusal(
            c.deploy COLLATE "default", convert_from(checks[2], 'UTF8'),
            encode(checks[3], 'escape')::integer, checks[4], convert_from(checks[5], 'UTF8'))).awaits;
    END IF;

    -- Try the key, and undo that.  An error other than a busy key shows that the table cannot be
    -- written.
    LOCK acemq.idempotency IN ROW EXCLUSIVE MODE;
    BEGIN
        key := acemq._scoped_key(c.idempotency_scope, key);
        INSERT INTO acemq.idempotency SELECT key, 'CLAIMED', NULL, now(), now()
        WHERE key IS NOT NULL
        ON CONFLICT (message_id) DO NOTHING;
        at := clock_timestamp();
        SELECT v.verdict, v.mark INTO state, stored_mark
        FROM acemq._key_verdicts(ARRAY[key], ARRAY[type], at) v;
        RAISE transaction_rollback
            USING MESSAGE = 'the key was only tried', HINT = 'This error is caught.';
    EXCEPTION WHEN lock_not_available THEN
        state := 'in_progress';
    WHEN transaction_rollback THEN
        IF state IS NULL THEN
            RAISE;
        END IF;
    END;
    IF state = 'reused' THEN
        state := acemq._conflict_cause(stored_mark);
        problem := acemq._id_conflict(stored_mark, type);
    ELSIF state = 'duplicate' THEN
        PERFORM acemq._renew_keys(
            ARRAY[key], coalesce((SELECT idempotency_retention FROM acemq.settings), '24 h'));
        PERFORM acemq._consume_flush();
    ELSE
        -- Trying the key has written WAL, but nothing depends on this commit.
        SET LOCAL synchronous_commit = off;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._consume_examine IS
    'internal: whether a consumer can work, and what may explain the failure of a message';

-- ---- what a consumer sends ----

-- The program cannot know the type of the answer, so it sends the reply's properties for JSON and
-- for bytes.  This must not be SECURITY DEFINER: PL/pgSQL runs the CHECK of a domain that is passed
-- as `answer`.
CREATE OR REPLACE FUNCTION acemq._consume_answer(
    answer anyelement, id uuid, message_id text, reply_to text, as_json bytea, as_bytes bytea)
    RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    -- The handler may have switched to a role that cannot add the reply.
    IF NOT EXISTS (SELECT FROM pg_proc
                   WHERE proname = '_consume_copy' AND pronamespace = 'acemq'::regnamespace
                     AND has_function_privilege(oid, 'EXECUTE')
                     AND has_schema_privilege('acemq', 'USAGE')) THEN
        RESET ROLE;
        PERFORM set_config('role', pairs[place][2], true)
        FROM CAST(nullif(current_setting('acemq_handler.settings', true), '') AS text[]) pairs,
             generate_subscripts(pairs, 1) place
        WHERE pairs[place][1] = 'role';
    END IF;
    IF pg_typeof(answer) = 'bytea'::regtype AND answer IS NOT NULL THEN
        PERFORM acemq._consume_copy(id, 'reply', message_id, as_bytes, answer, 0, reply_to,
                                    NULL, NULL, NULL, NULL, NULL, NULL, NULL);
    ELSIF pg_typeof(answer) IN ('json'::regtype, 'jsonb'::regtype, 'bytea'::regtype) THEN
        PERFORM acemq._consume_copy(id, 'reply', message_id, as_json,
                                    convert_to(coalesce(answer::text, 'null'), 'UTF8'), 0, reply_to,
                                    NULL, NULL, NULL, NULL, NULL, NULL, NULL);
    ELSE
        RAISE datatype_mismatch USING MESSAGE = 'the handler''s result cannot be a reply',
            HINT = 'Return jsonb, json or bytea.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._consume_answer IS 'internal: adds the reply that a responder has returned';
