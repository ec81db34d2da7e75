-- Partitioning: the same partition for the same key, in every language.

-- FNV-1a with 32 bits.
CREATE OR REPLACE FUNCTION acemq.partition(key text, partitions integer) RETURNS integer
     IMMUTABLE STRICT PARALLEL SAFE
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    bytes constant bytea := convert_to(key, 'UTF8');
    hash bigint := 2166136261;
BEGIN
    IF partitions < 1 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'argument "partitions" must be at least 1, not ' || partitions,
            HINT = 'Use a power of two: for other numbers not all AceMQ libraries find the same partition.';
    END IF;
    FOR i IN 0 .. octet_length(bytes) - 1 LOOP
        hash := ((hash # get_byte(bytes, i)) * 16777619) & 4294967295;
    END LOOP;
    RETURN hash % partitions;
END $$;
COMMENT ON FUNCTION acemq.partition(text, integer) IS
    'returns the partition that a key belongs to, counted from 0. All AceMQ libraries agree on it if partitions is a power of two';

CREATE OR REPLACE FUNCTION acemq.partitioned_routing_key(base text, key text, partitions integer) RETURNS text
     IMMUTABLE STRICT PARALLEL SAFE
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN base || '.' || acemq.partition(key, partitions);
END $$;
COMMENT ON FUNCTION acemq.partitioned_routing_key(text, text, integer) IS
    'returns the routing key for a key, made of the base, a dot and the number of its partition';
