-- An ordering key is now sent in a header, unless the row has this mark: see _with_ordering_key().
-- A view's waiting message has the view's type, and a lane that names the view or is a hash.
-- A row that is locked is about to leave.
UPDATE acemq.outbox SET headers = coalesce(headers, '{}') || '{"acemq-lane-only": null}'
WHERE EXISTS (SELECT FROM acemq.state) AND id = ANY (ARRAY(
    SELECT o.id
    FROM acemq.outbox o, substring(coalesce(o.type, o.routing_key) FROM '^(.*)[.](changed|deleted)$') view_name
    WHERE o.published_at IS NULL AND o.properties IS NULL
      AND (strpos(o.ordering_key, ':' || view_name COLLATE "C" || ':') > 0
           OR o.ordering_key ~ '^[0-9a-f]{64}$')
      AND EXISTS (SELECT FROM acemq.state s WHERE s.name = view_name COLLATE "C")
    FOR UPDATE OF o SKIP LOCKED));
