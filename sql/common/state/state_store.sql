-- The rows behind state_define(): the definition, its consumer and its queue.  These functions run as
-- the owner of acemq, so they leave the user's queries and triggers to state_define.sql.

CREATE OR REPLACE FUNCTION acemq._state_key(exchange text, name text, version integer) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN (exchange || name) COLLATE "C" ~ '^[A-Za-z0-9._-]{1,80}$'
                THEN format('%s:%s:%s', exchange, name, version)
                ELSE left(encode(sha256(convert_to(format('%L %L %s', exchange, name, version),
                                                   'UTF8')), 'hex'), 32) END
$$;
COMMENT ON FUNCTION acemq._state_key IS 'internal: the key of a definition in acemq.state_view';

CREATE OR REPLACE FUNCTION acemq._state_is_published(
    exchange text, name text, source regclass, version integer) RETURNS boolean
    LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT EXISTS (SELECT FROM acemq.state_view v
                   WHERE key = acemq._state_key($1, $2, $4) AND acemq._state_relation(v.source) = $3)
        OR EXISTS (SELECT FROM pg_trigger WHERE tgfoid = 'acemq.state_trigger'::regproc AND position(
               convert_to($1, getdatabaseencoding()) || decode('00', 'hex')
               || convert_to($2, getdatabaseencoding()) || decode('00', 'hex') IN tgargs) = 1)
$$;
COMMENT ON FUNCTION acemq._state_is_published IS
    'internal: whether state_define() had these arguments, or a state_trigger() the first two';

CREATE OR REPLACE FUNCTION acemq._state_warn_of_spelling(t acemq._state_target) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF NOT acemq._state_is_published(t.exchange, t.name, t.source, t.version) THEN
        RAISE WARNING 'no trigger publishes the name "%" on exchange "%"', t.name, t.exchange
            USING HINT = 'Unless you call acemq.state_add() yourself, pass the arguments of '
                         'acemq.state_define() or of the trigger.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._state_warn_of_spelling IS 'internal: warns of arguments that nothing publishes';

CREATE OR REPLACE FUNCTION acemq._state_definition(exchange text, name text, version integer)
RETURNS acemq.state_view LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    v acemq.state_view;
BEGIN
    PERFORM acemq._require('exchange', exchange), acemq._require('name', name);
    SELECT * INTO v FROM acemq.state_view WHERE key = acemq._state_key($1, $2, $3);
    IF NOT FOUND THEN
        RAISE undefined_object USING
            MESSAGE = format('version %s of "%s" is not defined on exchange "%s"',
                             version, name, exchange),
            HINT = 'Pass the exchange, the name and the version of acemq.state_define().';
    END IF;
    RETURN v;
END $$;
COMMENT ON FUNCTION acemq._state_definition IS
    'internal: the definition with these names, which must exist';

-- The timeout must suffice to run a key's query and to send a page.
CREATE OR REPLACE FUNCTION acemq._state_options() RETURNS jsonb LANGUAGE sql IMMUTABLE
    RETURN '{"batch_size": 250, "idempotency_key": "none", "timeout": "5 min", "max_attempts": 10,
             "dead_letters": "table"}'::jsonb;
COMMENT ON FUNCTION acemq._state_options IS 'internal: the options of a new view''s consumer';

CREATE OR REPLACE FUNCTION acemq._state_declare_queue(key text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    -- By default RabbitMQ 4 drops a message after 20 lost connections.
    PERFORM acemq.declare_queue(acemq._state_queue(key), arguments => '{"x-delivery-limit": 1000000}');
    RETURN acemq._state_queue(key);
END $$;
COMMENT ON FUNCTION acemq._state_declare_queue IS 'internal: declares the queue of a view';

-- The triggers of a copy already send to its own queue.  The consumers must follow them.
CREATE OR REPLACE FUNCTION acemq._state_adopt(warns boolean) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    v record;
BEGIN
    -- lastval() demands this of each writer.  A restore or the move to the extension may have lost it.
    IF EXISTS (TABLE acemq.state_view)
       AND NOT has_sequence_privilege('public', 'acemq.state_lastval', 'SELECT') THEN
        GRANT SELECT ON SEQUENCE acemq.state_lastval TO PUBLIC;
    END IF;
    FOR v IN SELECT s, key, c.name, c.queue FROM acemq.state_view s
             JOIN acemq._published_view p USING (key) JOIN acemq.consumer c ON c.name = p.consumer
             WHERE c.queue <> acemq._state_queue(key) ORDER BY key FOR UPDATE OF c LOOP
        PERFORM acemq.undeclare('queue', v.queue);
        UPDATE acemq.consumer SET queue = acemq._state_queue(v.key) WHERE name = v.name;
        PERFORM acemq._state_declare_queue(v.key);
        PERFORM FROM acemq._on_outbox($q$
            UPDATE acemq.outbox SET routing_key = $1 ->> 1
            WHERE exchange = '' AND routing_key = $1 ->> 0 RETURNING id
            $q$, jsonb_build_array(v.queue, acemq._state_queue(v.key))) AS (id bigint);
        PERFORM acemq._state_warn_of_gap(v.s, 'this database could be an old backup') WHERE warns;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._state_adopt IS
    'internal: makes the views work in this database, which may be a copy';

CREATE OR REPLACE FUNCTION acemq._state_resumed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._state_adopt(warns => true);
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._state_resumed IS 'internal: the trigger adopt_views of acemq.identity';

-- Returns the consumer's role.  An existing consumer keeps that and its options, as a saga's does.
CREATE OR REPLACE FUNCTION acemq._state_consumer(caller acemq._caller, key text, run_as name)
RETURNS name LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    name constant text := (SELECT consumer FROM acemq._published_view p WHERE p.key = key);
    c acemq.consumer;
    role name;
    was_paused boolean;
BEGIN
    IF EXISTS (SELECT FROM acemq.consumer t
               WHERE t.name = name AND handler = 'acemq._state_handle') THEN
        c := acemq._consumer_for_update(caller, name);
    END IF;
    role := coalesce(run_as, c.run_as, caller);
    IF run_as IS NULL AND NOT acemq._may_become(caller, role) AND acemq._owns_consumers(caller) THEN
        role := caller;  -- see consumer_role.sql
    END IF;
    PERFORM acemq._consumer_check_role(caller, role);
    IF NOT has_function_privilege(role, 'acemq._state_handle'::regproc, 'EXECUTE') THEN
        RAISE insufficient_privilege USING MESSAGE = format('role "%s" may not send messages', role),
            HINT = format('Run %s Or give another role in argument "run_as".',
                          acemq._statement('grant_access', acemq._literal(role), '''producer'''));
    END IF;

    PERFORM acemq._state_declare_queue(key);
    IF c.name IS NULL THEN
        -- Only the pause returns.  The former queue may be that of this database's original.
        WITH former AS (DELETE FROM acemq.former_consumer f WHERE f.name = name AND f.run_as = role
                        RETURNING f.consumer)
        SELECT bool_or(consumer @> '{"paused": true}') INTO was_paused FROM former;
        c := acemq._consumer_new(caller, name, acemq._state_queue(key), 'acemq._state_handle',
                                 acemq._state_options()
                                 || jsonb_build_object('run_as', role, 'ordered_by', 'none'));
        IF NOT acemq._consumer_insert(c) THEN
            RAISE duplicate_object USING MESSAGE = format('consumer "%s" already exists', name),
                HINT = 'The view needs that name. Drop the consumer, or use another name.';
        END IF;
        PERFORM acemq._inherit_pause(name, name, is_stated => false) WHERE was_paused;
    ELSIF role <> c.run_as THEN
        PERFORM acemq._consumer_alter(caller, name, NULL::regproc, jsonb_build_object('run_as', role));
    END IF;
    RETURN role;
END $$;
COMMENT ON FUNCTION acemq._state_consumer IS 'internal: creates or keeps the consumer of a view';

-- The last three settings would change what is stored, or look like a restore.
CREATE OR REPLACE FUNCTION acemq._state_store(
    caller acemq._caller, exchange text, name text, source regclass, version integer, tables jsonb,
    path text, run_as name,
    OUT id_type text, OUT role name, OUT commands text[], OUT former_source text)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
    SET quote_all_identifiers = off SET intervalstyle = postgres SET row_security = on
AS $$
#variable_conflict use_variable
DECLARE
    v acemq.state_view := ROW(
        acemq._state_key(exchange, name, version), exchange, name, version,
        (pg_identify_object('pg_class'::regclass, source, 0)).identity, tables, path,
        'new', NULL, NULL);
    former acemq.state_view;
    p record;
BEGIN
    id_type := (acemq._state_target_of(exchange, name, source, version, NULL)).id_type;
    PERFORM acemq._refuse('22023', 'exchange', format('cannot be "%s"', exchange),
                          'Name an exchange of your own.')
    WHERE exchange = 'amq.default' OR starts_with(exchange, 'amq.rabbitmq.');
    PERFORM acemq._refuse('42701', 'source', format('has a column "%s"', attname),
                          'Receivers that ignore letter case would take it for a field of the '
                          'message. Rename the column in the view.')
    FROM pg_attribute WHERE attrelid = source AND lower(attname) IN ('deleted', 'revision');
    PERFORM acemq._refuse('42809', 'source', 'is temporary', 'Only this session could read it.')
    FROM pg_class WHERE oid = source AND relpersistence = 't';
    FOR p IN SELECT * FROM acemq._state_problems(v) LOOP
        RAISE USING ERRCODE = p.code, MESSAGE = p.problem, HINT = p.hint;
    END LOOP;

    PERFORM acemq._deploy_note('state', v.key);
    INSERT INTO acemq.state_view SELECT v.* ON CONFLICT DO NOTHING;
    PERFORM acemq._state_adopt(warns => true);
    SELECT * INTO former FROM acemq.state_view s WHERE s.key = v.key FOR UPDATE;
    role := acemq._state_consumer(caller, v.key, run_as);
    v.replaced := nullif(array_remove(former.replaced || former.source, v.source), '{}');
    UPDATE acemq.state_view s
    SET source = v.source, tables = v.tables, search_path = v.search_path, replaced = v.replaced
    WHERE s.key = v.key AND (s.source, s.tables, s.search_path) <> (v.source, v.tables, v.search_path);

    -- A view may replace another of the same tables.  Tenants may share some tables too, but each has
    -- others under the same names in a schema of its own.
    IF acemq._state_relation(former.source) <> source AND (
        NOT jsonb_exists_any(former.tables, ARRAY(SELECT jsonb_object_keys(tables))) OR EXISTS (
            SELECT (parse_ident(t))[2] FROM jsonb_object_keys(former.tables) t
            WHERE NOT jsonb_exists(tables, t) AND acemq._state_relation(t) IS NOT NULL
            INTERSECT SELECT (parse_ident(t))[2] FROM jsonb_object_keys(tables) t
            WHERE NOT jsonb_exists(former.tables, t))) THEN
        PERFORM acemq._refuse('42710', 'name', format('is in use for %s', former.source),
                              'Give each view a name of its own. To replace a view by one of other '
                              'tables, drop or rename the old one first.');
    END IF;
    commands := ARRAY(SELECT command FROM acemq._state_trigger_changes(ARRAY[v]));
    former_source := former.source;
END $$;
COMMENT ON FUNCTION acemq._state_store IS
    'internal: checks and stores a definition, and returns the commands for its triggers';

CREATE OR REPLACE FUNCTION acemq._state_remove(
    caller acemq._caller, exchange text, name text, version integer) RETURNS text[]
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
    SET quote_all_identifiers = off
AS $$
#variable_conflict use_variable
DECLARE
    v acemq.state_view := acemq._state_definition(exchange, name, version);
    consumer constant text := (SELECT p.consumer FROM acemq._published_view p WHERE p.key = v.key);
    c acemq.consumer;
BEGIN
    DELETE FROM acemq.state_view s WHERE s.key = v.key;
    c := acemq._consumer_for_update(caller, consumer);
    PERFORM acemq._consumer_delete(c), acemq.undeclare('queue', c.queue);
    -- The broker may never have got the queue, and would refuse these for good.
    PERFORM FROM acemq._on_outbox($q$
        DELETE FROM acemq.outbox WHERE id IN (
            SELECT id FROM acemq.outbox WHERE exchange = '' AND routing_key = $1 ->> 0
            FOR UPDATE SKIP LOCKED) RETURNING id
        $q$, jsonb_build_array(c.queue)) AS (id bigint);
    v.tables := '{}'::jsonb;
    RETURN ARRAY(SELECT command FROM acemq._state_trigger_changes(ARRAY[v]));
END $$;
COMMENT ON FUNCTION acemq._state_remove IS
    'internal: deletes a definition, and returns the commands that drop its triggers';
