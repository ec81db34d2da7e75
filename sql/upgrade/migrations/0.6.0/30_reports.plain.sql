-- A nested report, which acemq-relay never sends, can make acemq.consumers fail.  Earlier releases accepted one.
DELETE FROM acemq.consumer_reports
WHERE EXISTS (SELECT FROM pg_catalog.jsonb_each(report) WHERE pg_catalog.jsonb_typeof(value) = 'object' AND key <> 'buckets');
