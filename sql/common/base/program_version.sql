-- One number pairs acemq-relay with the schema: the release that last changed the program's calls.
-- The program states it, from OLDEST_SCHEMA in managed/base/runtime.h.  Raise it here and there together.
--
-- The refusal of an old program must not have the text 'old_schema', or that program would advise
-- running its own script.  Both results are null if the program fits.
CREATE OR REPLACE FUNCTION acemq._program_misfit(stated text, OUT message text, OUT hint text)
    LANGUAGE plpgsql
AS $$
DECLARE
    oldest constant integer[] := ARRAY[5, 0];
    installed constant text := split_part(split_part(acemq.version(), 'SQL ', 2), ' ', 1);
    program constant integer[] := (string_to_array(stated, '.'))[1 : 2]::integer[];
BEGIN
    IF program IS NULL OR program < oldest THEN
        message := format('this acemq-relay is too old for schema %s', installed);
        hint := format('Replace it with acemq-relay %s.  The messages wait until then.', installed);
    ELSIF program > (string_to_array(installed, '.'))[1 : 2]::integer[] THEN
        message := format('acemq-relay %s %s %s', stated, acemq._error_text('old_schema'), installed);
        hint := 'Upgrade the schema.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._program_misfit IS
    'internal: why the schema cannot serve an acemq-relay that states this version';
