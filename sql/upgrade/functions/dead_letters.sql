-- The rows of acemq.dead_letter from before 4.0.0, which have no cause, version, first routing key or
-- group.  A null payload_version marks them.  No function here fails, whatever the bytes of a row are.

-- acemq wrote the start of the error's text, so no handler has chosen it.
-- Of the old dead letters, only these are treated differently from the others.
CREATE OR REPLACE FUNCTION acemq._cause(cause text, error text) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN cause IS NOT NULL THEN cause
                WHEN error = acemq._error_text('unusable') || ': ' || acemq._error_text('expired')
                THEN 'expired'
                WHEN error = acemq._error_text('unusable') || ': ' || acemq._error_text('discarded')
                THEN 'discarded'
                WHEN pg_catalog.starts_with(
                         error, acemq._error_text('unusable') || ': ' || acemq._error_text('not_204'))
                THEN 'not_204' END
$$;
COMMENT ON FUNCTION acemq._cause IS 'internal: the cause of a dead letter, also of an old one';

-- Each header's name follows its length.  The zeros keep get_byte() within the value.
CREATE OR REPLACE FUNCTION acemq._old_payload_version(properties bytea) RETURNS integer
    LANGUAGE plpgsql IMMUTABLE
AS $$
DECLARE
    name_at constant integer := position(decode('0f', 'hex') || 'x-acemq-version' IN properties);
    field constant bytea := substr(properties, name_at + 16, 20) || decode('0000000000', 'hex');
    field_type constant text := encode(substr(field, 1, 1), 'escape');
    integer_size constant integer := ('{1,1, 2,2, 4,4, 8,8}'::integer[])[strpos('bBsuIilL', field_type)];
    version integer;
BEGIN
    IF name_at = 0 THEN
        RETURN 1;
    ELSIF field_type = 'S' THEN
        version := substring(encode(substr(field, 6, get_byte(field, 4)), 'escape') FROM '^[0-9]{1,9}$')
                   ::integer;
    ELSE
        version := ('x' || lpad(encode(substr(field, 2, integer_size), 'hex'), 16, '0'))
                   ::bit(64)::bigint::bit(32)::integer;
    END IF;
    RETURN greatest(1, version);
END $$;
COMMENT ON FUNCTION acemq._old_payload_version IS 'internal: the header x-acemq-version of an old row, or 1';

CREATE OR REPLACE FUNCTION acemq._old_routing_key(properties bytea, exchange bytea, routing_key bytea)
    RETURNS text LANGUAGE plpgsql STABLE
AS $$
DECLARE
    name_at constant integer :=
        position(decode('1c', 'hex') || 'x-acemq-original-routing-keyS' IN properties);
    field constant bytea := substr(properties, name_at + 30, 259) || decode('00000000', 'hex');
    bytes constant bytea := CASE WHEN exchange <> '' OR name_at = 0 THEN coalesce(routing_key, '')
                                 ELSE substr(field, 5, get_byte(field, 3)) END;
BEGIN
    RETURN convert_from(bytes, 'UTF8');
EXCEPTION WHEN data_exception THEN
    RETURN encode(bytes, 'escape');
END $$;
COMMENT ON FUNCTION acemq._old_routing_key IS
    'internal: the routing key under which the message of an old row was first published';

-- An old row lacks the facts for _error_group().  This is the group that 4.0.0 has shown for it.
CREATE OR REPLACE FUNCTION acemq._old_error_group(
    consumer text, type text, kind text, error_code text, error_context text, error text)
    RETURNS text LANGUAGE plpgsql IMMUTABLE
AS $$
BEGIN
    IF kind = 'held' THEN
        RETURN NULL;
    END IF;
    RETURN to_hex(hash_array_extended(ARRAY[
        consumer, type, kind, error_code, error_context,
        substring(error, 'the endpoint answered ([0-9]+)'),
        CASE WHEN error_context IS NULL
             THEN regexp_replace(left(error, 2000), '[A-Za-z_-]*[0-9][A-Za-z0-9_-]*', '', 'g') END
    ], 0));
END $$;
COMMENT ON FUNCTION acemq._old_error_group IS 'internal: the group of an old dead letter';

-- A dump or an older publisher brings such rows at any time, and a person may repair them before
-- relay_resume().  So they are converted as they arrive.
CREATE OR REPLACE FUNCTION acemq._old_dead_letter_arrives() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    NEW.cause := acemq._cause(NEW.cause, NEW.error);
    NEW.payload_version := acemq._old_payload_version(NEW.properties);
    NEW.first_routing_key := coalesce(
        NEW.first_routing_key, acemq._old_routing_key(NEW.properties, NEW.exchange, NEW.routing_key));
    NEW.error_group := coalesce(NEW.error_group, acemq._old_error_group(
        NEW.consumer, NEW.type, NEW.kind, NEW.error_code, NEW.error_context, NEW.error));
    RETURN NEW;
END $$;
COMMENT ON FUNCTION acemq._old_dead_letter_arrives IS 'internal: the trigger convert_old of acemq.dead_letter';

-- The same for the rows that an upgrade finds, or that were restored with --disable-triggers.
CREATE OR REPLACE FUNCTION acemq._convert_dead_letters() RETURNS void LANGUAGE sql AS $$
    UPDATE acemq.dead_letter
    SET cause = acemq._cause(cause, error),
        payload_version = acemq._old_payload_version(properties),
        first_routing_key = coalesce(
            first_routing_key, acemq._old_routing_key(properties, exchange, routing_key)),
        error_group = coalesce(
            error_group, acemq._old_error_group(consumer, type, kind, error_code, error_context, error))
    WHERE payload_version IS NULL AND kind <> 'retried'
$$;
COMMENT ON FUNCTION acemq._convert_dead_letters IS
    'internal: fills in the columns that the dead letters and held messages of earlier releases lack';
