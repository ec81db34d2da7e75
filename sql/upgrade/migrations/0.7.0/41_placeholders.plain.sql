-- The table of 0.5.0 was always empty, but a data-only dump of that release has a COPY for it.
CREATE TABLE acemq._consumer_call (caller name PRIMARY KEY, action text, name text, queue text, handler oid, options jsonb);
COMMENT ON TABLE acemq._consumer_call IS 'internal: a placeholder for older dumps';
