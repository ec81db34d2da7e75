-- The triggers that state_define() puts on each table, as src/state/state_keys.c has them in one.

-- This fires first, and runs as the writer: the owner of acemq may not read the writer's sequence.
-- A caught error walks all deferred triggers of the transaction.  After 0, the next row has none.
CREATE OR REPLACE FUNCTION acemq._state_lastval() RETURNS trigger
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    value text;
BEGIN
    BEGIN
        value := lastval();
    EXCEPTION WHEN object_not_in_prerequisite_state OR insufficient_privilege THEN
        value := '0';
    END;
    value := set_config('acemq_state.lastval', value, true);
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._state_lastval() IS 'internal: notes lastval() for _state_keys()';

-- A cast could be the code of the table's owner, so concat() calls the type's output function.
CREATE OR REPLACE FUNCTION acemq._state_keys() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET datestyle = 'ISO, MDY' SET intervalstyle = 'postgres' SET extra_float_digits = 1
AS $$
DECLARE
    first_compared constant integer := 3 + TG_ARGV[2]::integer;
    has_list boolean := TG_OP = 'UPDATE' AND TG_NARGS > first_compared;
    keys text[] := '{}'::text[];
    spelt text := ''; -- these two are SQL, with %1$s in place of the row
    compared text := '';
    field text;
    old_keys jsonb;
    new_keys jsonb;
    is_same boolean;
    ignored text; -- an assignment is a simple expression, while PERFORM would be a query
BEGIN
    IF TG_OP = 'UPDATE' AND record_image_eq(OLD, NEW) THEN
        RETURN NULL;
    END IF;
    FOR place IN 3 .. CASE WHEN has_list THEN TG_NARGS ELSE first_compared END - 1 LOOP
        -- `($1).name` would call a function if the column is gone, and a query could be outdated.
        BEGIN
            ignored := has_column_privilege(TG_RELID, TG_ARGV[place], 'SELECT');
        EXCEPTION WHEN undefined_column THEN
            has_list := false;
            CONTINUE;
        END;
        field := '(%1$s).' || replace(quote_ident(TG_ARGV[place]), '%', '%%');
        IF place < first_compared THEN
            keys := keys || TG_ARGV[place];
            spelt := spelt || format(', CASE num_nulls(%1$s) WHEN 0 THEN concat(%1$s) END', field);
        ELSE
            compared := compared || ', ' || field;
        END IF;
    END LOOP;
    spelt := 'jsonb_object($3, ARRAY[' || substr(spelt, 2) || ']::text[])';
    compared := 'ROW(' || substr(compared, 2) || ')';
    EXECUTE format('SELECT %s, %s, %s',
                   CASE TG_OP WHEN 'INSERT' THEN 'NULL' ELSE format(spelt, '$1') END,
                   CASE TG_OP WHEN 'DELETE' THEN 'NULL' ELSE format(spelt, '$2') END,
                   CASE WHEN has_list THEN format('record_image_eq(%s, %s)', format(compared, '$1'),
                                                  format(compared, '$2')) ELSE 'false' END)
    INTO old_keys, new_keys, is_same USING OLD, NEW, keys;
    IF is_same THEN
        RETURN NULL;
    END IF;

    -- This message needs none of the checks of outbox_add(), which would double the trigger's cost.
    INSERT INTO acemq.outbox (exchange, routing_key, body)
    VALUES ('', acemq._state_queue(TG_ARGV[0]), convert_to(format(
        '{"table": %s, "keys": [%s]}', to_json(TG_ARGV[1]),
        concat_ws(', ', old_keys, nullif(new_keys, old_keys))), 'UTF8'));
    IF acemq._is_hint_requested() THEN
        PERFORM acemq._send_hint(NULL);
    END IF;
    ignored := acemq._restore_lastval(nullif(current_setting('acemq_state.lastval', true), '')::bigint);
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._state_keys() IS
    'internal: sends the keys of a changed row to the consumer of a published view';
