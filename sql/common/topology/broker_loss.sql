-- Noticing that the broker has been replaced by an empty one.
--
-- The broker would then confirm messages that miss the queues of services which have not
-- reconnected yet.  So the messages for all named exchanges wait: see _holds().  No relay can know
-- when all services are back, and a broker without a volume must need no operator, so the wait ends
-- after five minutes.  relay_resume() ends it earlier, and the doctor fails until then.
--
-- Before a relay applies all declarations, it looks for the *witnesses*: objects that the broker
-- has had.  If all are gone, it records that before it declares anything, so that neither its own
-- restart nor another relay can hide the loss.  See core/topology/applier.c.

-- No other service declares this exchange.  It is not in acemq.declaration, but its revision is in
-- acemq.declaration_result once the broker has accepted it.
CREATE OR REPLACE FUNCTION acemq._own_witness(OUT revision uuid, OUT name text, OUT is_applied boolean)
LANGUAGE sql STABLE AS $$
    SELECT own, format('acemq.witness.%s-%s', system_identifier, database),
           EXISTS (SELECT FROM acemq.declaration_result WHERE revision = own)
    FROM acemq._own_identity(), CAST('ffffffff-ffff-ffff-ffff-ffffffffffff' AS uuid) own
$$;
COMMENT ON FUNCTION acemq._own_witness IS 'internal: the exchange that tells whether the broker has lost its data';

-- The columns are those of _declaration_requests().  Without the database's own witness, as when
-- the broker's user may not declare it, the declared objects serve.  One of those is no witness if
-- an empty broker has it, the scheduler or a consumer creates it, or it expires by itself.
CREATE OR REPLACE FUNCTION acemq._witness_requests()
RETURNS TABLE (revision text, method text, name text, source text, routing_key text, arguments jsonb,
               to_exchange boolean)
LANGUAGE sql STABLE AS $$
    SELECT revision::text, 'find exchange', name, NULL, NULL, NULL::jsonb, false
    FROM acemq._own_witness() WHERE is_applied
    UNION ALL
    SELECT revision::text, 'find ' || kind, name, NULL, NULL, NULL, false
    FROM acemq.declaration JOIN acemq.declaration_result USING (revision)
    WHERE kind <> 'binding' AND error IS NULL AND NOT (SELECT is_applied FROM acemq._own_witness())
      AND name !~ '^amq[.]|^acemq[.](dlx$|schedule)' AND definition #>> '{arguments, x-expires}' IS NULL
    ORDER BY 2, 3
$$;
COMMENT ON FUNCTION acemq._witness_requests IS
    'internal: the requests that ask the broker whether it still has what was applied to it';

CREATE OR REPLACE FUNCTION acemq._record_broker_loss() RETURNS void LANGUAGE sql AS $$
    INSERT INTO acemq.broker_loss (held_until) VALUES (now() + interval '5 min')
    ON CONFLICT (only_row) DO UPDATE SET held_until = excluded.held_until;
    -- If the new broker refuses the witness, each connect would otherwise look like another loss.
    DELETE FROM acemq.declaration_result WHERE revision = (SELECT revision FROM acemq._own_witness());
$$;
COMMENT ON FUNCTION acemq._record_broker_loss IS 'internal: notes that the broker has none of the witnesses';

-- A copy of a database may have the answers of the original's broker, and has applied nothing itself.
CREATE OR REPLACE FUNCTION acemq._forget_broker() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    DELETE FROM acemq.broker_loss WHERE only_row;
    UPDATE acemq.declaration_result SET held_until = NULL WHERE held_until IS NOT NULL;
    IF EXISTS (TABLE foreign_rows) THEN
        DELETE FROM acemq.declaration_result WHERE error IS NULL;
        PERFORM acemq._convert_rows();  -- The copy may come from the dump of an earlier release.
    END IF;
    RETURN NULL;
END
$$;
COMMENT ON FUNCTION acemq._forget_broker IS 'internal: lets relay_resume() end the wait and the report after a broker was replaced';
