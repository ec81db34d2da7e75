-- Run this with every release.  acemq-relay then posts the queue reports to /acemq/reports.
DO $$
DECLARE
    sale constant text := '{
        "type": "object",
        "required": ["id", "revision"],
        "properties": {
            "id": {"type": "integer", "minimum": 1, "maximum": 9223372036854775807},
            "revision": {"type": "integer", "minimum": 1, "maximum": 9223372036854775807},
            "total": {"type": "integer", "minimum": -2147483648, "maximum": 2147483647}}}';
    sale_with_total constant text :=
        sale::jsonb || '{"required": ["id", "revision", "total"]}';
    subject text;
    change record;
BEGIN
    PERFORM acemq.deploy_begin('reports');
    PERFORM acemq.declare_exchange('orders');
    PERFORM acemq.declare_queue('reports'), acemq.declare_queue('receipts');

    -- The route compares no version.  At the level full it can read the later ones, and a
    -- message that breaks the schema is never posted.  So every bound type needs a schema.
    FOREACH subject IN ARRAY '{order.placed, order.changed, order.deleted}'::text[] LOOP
        PERFORM acemq.bind('reports', 'orders', subject);
        PERFORM acemq.schema_set_compatibility(subject, 'full');
        PERFORM acemq.schema_register_as(subject, 1, 'json-schema',
            CASE subject WHEN 'order.deleted' THEN sale ELSE sale_with_total END);
    END LOOP;

    -- A copy can skip a revision, so a bad message need not hold the later ones of its sale.
    PERFORM acemq.consumer_define('reports', 'reports', 'acemq.endpoint',
        '{"concurrency": 8, "on_error": "dead_letter"}');

    FOR change IN SELECT * FROM acemq.deploy_end() LOOP
        RAISE NOTICE 'acemq: %', change;
    END LOOP;
END $$;
