-- The columns of acemq.dead_letter as a person reads them.  dead_letter_views.sql decides who may.
--
-- A view calls functions with the reader's privileges, and a reader may have none of ours.  So this
-- uses only PostgreSQL's own, and none of them fails, whatever the bytes are.
--
-- A row from before 4.0.0 has no version, first routing key or group.  The first two are looked up
-- in its encoded headers: `version` and `route` are the bytes after the name, or null.  Its group
-- is made without a cause or a status, which it lacks too.

CREATE OR REPLACE VIEW acemq._described_dead_letter AS
SELECT d.id, d.consumer, d.queue, d.kind, d.message_id, d.correlation_id, d.type, d.payload,
       CASE WHEN d.first_body IS NULL THEN published.body ELSE d.body END AS body,
       d.headers, d.attempts, d.error, d.error_code, d.error_context, d.failed_at,
       d.consumer_id, d.run_as, d.lane, d.ordering_key, d.received_at, d.due_at,
       coalesce(d.payload_version, old.version) AS version,
       CASE WHEN octet_length(d.properties) <= 2 THEN NULL
            WHEN get_byte(d.properties, 0) & 128 <> 0
            THEN encode(substr(d.properties, 4, get_byte(d.properties, 2)), 'escape')
       END AS content_type,
       coalesce(d.first_routing_key, old.routing_key) AS routing_key,
       d.first_payload, CASE WHEN d.first_body IS NOT NULL THEN published.body END AS first_body,
       d.cause, d.awaits, d.error_group,
       -- This is the expression of the index dead_letter_old_error_group.
       to_hex(hash_array_extended(ARRAY[
           d.consumer, d.type, d.kind, d.error_code, d.error_context,
           pg_catalog.substring(d.error, 'the endpoint answered ([0-9]+)'),
           CASE WHEN d.error_context IS NULL THEN regexp_replace(
               left(d.error, 2000), '[A-Za-z_-]*[0-9][A-Za-z0-9_-]*', '', 'g') END
       ], 0)) COLLATE "C" AS old_error_group,
       coalesce(d.token::text, 'none') AS token
FROM acemq.dead_letter d,
     LATERAL (SELECT coalesce(d.first_body, d.body)) AS received (body),
     LATERAL (SELECT CASE WHEN d.claim IS NOT NULL THEN coalesce(d.claimed_body, received.body)
                          WHEN substr(received.body, 1, 3) = decode('ac0100', 'hex')
                          THEN substr(received.body, 4)
                          ELSE received.body END) AS published (body),
     -- Each name follows its length.  The zeros keep get_byte() within the value.
     LATERAL (SELECT substr(d.properties, 16 + nullif(position(
                         decode('0f', 'hex') || 'x-acemq-version' IN d.properties), 0), 20)
                         || decode('0000000000', 'hex'),
                     substr(d.properties, 30 + nullif(position(
                         decode('1c', 'hex') || 'x-acemq-original-routing-keyS' IN d.properties), 0), 259)
                         || decode('00000000', 'hex')) AS header (version, route),
     LATERAL (SELECT encode(substr(header.version, 1, 1), 'escape')) AS version_header (kind),
     LATERAL (SELECT CASE
                  WHEN header.version IS NULL THEN 1
                  WHEN version_header.kind = 'S' THEN substring(
                      encode(substr(header.version, 6, get_byte(header.version, 4)), 'escape')
                      FROM '^[0-9]{1,9}$')::integer
                  -- An integer has 1, 2, 4 or 8 bytes.
                  ELSE ('x' || lpad(encode(substr(header.version, 2, ('{1,1, 2,2, 4,4, 8,8}'::integer[])[
                            strpos('bBsuIilL', version_header.kind)]), 'hex'), 16, '0'))::bit(64)::bigint::bit(32)::integer
                  END,
                  encode(CASE WHEN d.exchange <> '' OR header.route IS NULL THEN coalesce(d.routing_key, '')
                              ELSE substr(header.route, 5, get_byte(header.route, 3)) END, 'escape')
             ) AS old (version, routing_key);
COMMENT ON VIEW acemq._described_dead_letter IS
    'internal: the rows of acemq.dead_letter, with the columns that are derived from others';
