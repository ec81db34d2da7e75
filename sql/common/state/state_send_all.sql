-- Sending all rows of a source, beside its writers.
--
-- It must not make a writer the victim of a deadlock.  So each transaction takes only as many ids as
-- it can send long before a writer looks for one.  A set gives up a wait for a lock at once, and is
-- repeated smaller.  A single id waits a little longer, releases its locks and tries again.  That
-- matters when a writer has locked a whole table.

CREATE OR REPLACE FUNCTION acemq._state_all_ids(name text, source regclass, id_type text)
RETURNS SETOF text LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    LOOP
        BEGIN
            RETURN QUERY
            SELECT r[1] COLLATE "C" FROM acemq._state_read(source, format(
                'SELECT ARRAY[CASE WHEN s.id IS NOT NULL THEN pg_catalog.concat(s.id) END]
                 FROM %s s', source), NULL) r
            UNION
            -- Another source of this name can have ids of another type.
            SELECT id FROM acemq._state_ids(name) id
            WHERE id COLLATE "C" ~ CASE id_type WHEN 'bigint' THEN '^(0|-{0,1}[1-9][0-9]{0,18})$'
                WHEN 'uuid' THEN '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$' ELSE '' END;
            RETURN;
        EXCEPTION WHEN lock_not_available THEN
            PERFORM pg_sleep(0.1);
        END;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._state_all_ids IS
    'internal: the ids that the source has, and those that have been sent under the name';

-- A procedure that commits cannot have a SET clause, so each transaction sets the search_path.
CREATE OR REPLACE PROCEDURE acemq.state_send_all(
    exchange text, name text, source regclass, version integer DEFAULT 1, queue text DEFAULT NULL,
    INOUT revision bigint DEFAULT NULL)
    LANGUAGE plpgsql
AS $$
DECLARE
    t constant acemq._state_target := acemq._state_target_of(exchange, name COLLATE "C", source,
                                                             coalesce(version, 1), queue);
    patience integer; -- a tenth of deadlock_timeout, in milliseconds
    writers pg_catalog.text[];
    waits integer := 0;
    item record;
    ids pg_catalog.text[];
    size integer := 1; -- of the next set
    began pg_catalog.timestamptz;
    detail pg_catalog.text;
    hint pg_catalog.text;
BEGIN
    BEGIN
        -- This COMMIT always fails, and its error says whether the caller has a transaction open.
        PERFORM 'pragma:disable:check'; -- for plpgsql_check
        COMMIT;
    EXCEPTION WHEN invalid_transaction_termination THEN
        IF SQLERRM OPERATOR(pg_catalog.=) 'invalid transaction termination' THEN
            RAISE invalid_transaction_termination USING
                MESSAGE = 'acemq.state_send_all() cannot run inside a transaction block',
                HINT = 'It commits as it goes. Call it with autocommit on, as the only statement.';
        END IF;
    END;
    COMMIT;
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;

    -- An open transaction may have sent a new row with an earlier revision.  The list of ids must
    -- have that row, or a receiver would take it for one that the sender has lost.
    revision := acemq._state_clock();
    writers := ARRAY(SELECT transaction FROM acemq._state_writers());
    LOOP
        SET LOCAL search_path = pg_catalog, pg_temp;
        SELECT pid INTO item FROM acemq._state_writers() WHERE transaction = ANY (writers) LIMIT 1;
        EXIT WHEN NOT FOUND;
        waits := waits + 1;
        IF waits % 200 = 20 THEN
            RAISE NOTICE 'waiting for %, which has sent rows',
                coalesce('the transaction of process ' || item.pid, 'a prepared transaction');
        END IF;
        PERFORM pg_sleep(0.05);
        COMMIT AND CHAIN;
    END LOOP;

    -- A receiver that got nothing would take all its rows for lost.
    PERFORM acemq._state_warn_of_spelling(t);

    patience := ceil(extract(epoch FROM current_setting('deadlock_timeout')::interval) * 100);
    PERFORM set_config('lock_timeout', patience::text, true);
    -- At the first commit, PostgreSQL stores the rest of this list, in a file if it is large.
    FOR item IN
        SELECT array_agg(id ORDER BY number) AS ids, max(number) AS number, max(total) AS total
        FROM (SELECT id, count(*) OVER () AS total,
                     row_number() OVER (ORDER BY length(id) NULLS FIRST, id COLLATE "C") AS number
              FROM acemq._state_all_ids(t.name, source, t.id_type) id) numbered
        GROUP BY (number - 1) / 1000 ORDER BY (number - 1) / 1000
    LOOP
        ids := item.ids;
        IF ids[1] IS NULL THEN
            RAISE null_value_not_allowed USING
                MESSAGE = format('source %s has a row whose id is null', source),
                HINT = 'Give the row an id, or leave it out of the view.';
        END IF;
        WHILE cardinality(ids) > 0 LOOP
            COMMIT AND CHAIN;
            SET LOCAL search_path = pg_catalog, pg_temp;
            PERFORM set_config('lock_timeout', CASE size WHEN 1 THEN patience ELSE 1 END::text, true);
            began := clock_timestamp();
            BEGIN
                PERFORM acemq._state_send_ids(t, ids[1 : size] COLLATE "C", is_forced => true,
                                              spares => true);
                ids := ids[size + 1 : ];
                -- The next set should take half the patience.
                size := greatest(1, least(250, 2 * size, size::bigint * patience / greatest(
                    1, 2000 * extract(epoch FROM clock_timestamp() - began))));
            EXCEPTION
                WHEN lock_not_available OR deadlock_detected THEN
                    PERFORM pg_sleep(0.05) WHERE size = 1;
                    size := greatest(1, size / 4);
                WHEN OTHERS OR assert_failure THEN
                    GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL, hint = PG_EXCEPTION_HINT;
                    IF size = 1 THEN
                        RAISE USING ERRCODE = SQLSTATE,
                            MESSAGE = format('could not send id "%s" of %s: %s', ids[1], source,
                                             concat_ws('. ', SQLERRM, nullif(detail, ''))),
                            HINT = coalesce(nullif(hint, ''), 'Correct the row or the view.');
                    END IF;
                    size := greatest(1, size / 4);
            END;
            -- The last commit makes all the others durable.
            IF item.number < item.total OR cardinality(ids) > 0 THEN
                SET LOCAL synchronous_commit = off;
            END IF;
        END LOOP;
        RAISE NOTICE 'sent % of % ids', item.number, item.total;
    END LOOP;
    COMMIT;
    RAISE NOTICE 'all rows were sent, beginning at revision %', revision;
END $$;
COMMENT ON PROCEDURE acemq.state_send_all IS
    'sends every row of a view or table, and a deletion for each id that has gone. It commits as it '
    'goes, and returns the revision at which it began';
