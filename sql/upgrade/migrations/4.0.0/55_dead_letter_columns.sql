-- What a person needs to know of a dead letter.  The rows that exist are not rewritten:
-- sql/common/consumer/dead_letter_columns.sql derives these columns for them.

ALTER TABLE acemq.dead_letter
    ADD COLUMN payload_version integer,
    ADD COLUMN first_routing_key text COLLATE "C",
    ADD COLUMN error_group text COLLATE "C";

COMMENT ON COLUMN acemq.dead_letter.payload_version IS
    'the version of acemq.message; null if a release before 4.0.0 stored the row';
COMMENT ON COLUMN acemq.dead_letter.first_routing_key IS
    'the routing_key of acemq.message; null if a release before 4.0.0 stored the row';
COMMENT ON COLUMN acemq.dead_letter.error_group IS
    'the result of _error_group(); null if the row has not been a dead letter since 4.0.0';

-- It has all columns that acemq.dead_letter_groups reads, so counting does not visit the table.
CREATE INDEX dead_letter_error_group ON acemq.dead_letter (error_group, id)
    INCLUDE (consumer_id, run_as, consumer, lane, failed_at)
    WHERE error_group IS NOT NULL AND kind IN ('dead_lettered', 'parked');

-- The expression is that of old_error_group in the view _described_dead_letter.  It is never null, but the
-- predicate's last condition keeps the index from queries that do not ask for a group.
DO $$
DECLARE
    old_error_group constant text := $expression$
        pg_catalog.to_hex(pg_catalog.hash_array_extended(ARRAY[
            consumer, type, kind, error_code, error_context,
            pg_catalog.substring(error, 'the endpoint answered ([0-9]+)'),
            CASE WHEN error_context IS NULL THEN pg_catalog.regexp_replace(
                pg_catalog.left(error, 2000), '[A-Za-z_-]*[0-9][A-Za-z0-9_-]*', '', 'g') END
        ], 0)) COLLATE "C"$expression$;
BEGIN
    EXECUTE pg_catalog.format($index$
        CREATE INDEX dead_letter_old_error_group ON acemq.dead_letter ((%1$s), id)
        WHERE error_group IS NULL AND kind IN ('dead_lettered', 'parked') AND (%1$s) IS NOT NULL
        $index$, old_error_group);
END $$;

-- A search by key lists its dead letters first, however many messages wait behind them.
-- The expression is that of _folded_key().
DROP INDEX acemq.dead_letter_ordering_key;
CREATE INDEX dead_letter_ordering_key
    ON acemq.dead_letter (
        pg_catalog.lower(pg_catalog.regexp_replace(pg_catalog.left(ordering_key, 100), '[.]0+$', '')),
        (kind = 'held'), id)
    WHERE ordering_key IS NOT NULL;
