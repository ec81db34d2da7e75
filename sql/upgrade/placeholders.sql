-- Drops the functions that retired.sql lists, and gives the extension a placeholder for each.  Its
-- dumps have grants on internal functions, and a grant on a missing function fails the restore.
--
-- Some placeholders are overloads of a current function.  They are therefore created after the
-- function files, and update_begin.sql drops them, which it tells by their comment.  A call of such a
-- function must give the exact type of each argument, or PostgreSQL may choose the placeholder.
DO $$
DECLARE
    -- One statement drops them all, because they may depend on each other.
    set_aside constant text := (
        SELECT string_agg(oid::regprocedure::text, ', ') FROM pg_proc
        WHERE pronamespace = 'acemq'::regnamespace AND starts_with(proname, '_set_aside_'));
    retired text;
BEGIN
    IF set_aside IS NOT NULL THEN
        EXECUTE 'DROP FUNCTION ' || set_aside;
    END IF;
    FOR retired IN SELECT signature FROM acemq._retired_functions() WHERE needs_placeholder LOOP
        EXECUTE format('CREATE FUNCTION acemq.%s RETURNS void LANGUAGE plpgsql AS %L', retired,
                       'BEGIN RAISE undefined_function USING MESSAGE = ''this internal function was removed'','
                       ' HINT = ''Use the public functions.''; END');
        EXECUTE format('COMMENT ON FUNCTION acemq.%s IS ''internal: a placeholder for older dumps''', retired);
    END LOOP;
END
$$;
DROP FUNCTION acemq._retired_functions;
