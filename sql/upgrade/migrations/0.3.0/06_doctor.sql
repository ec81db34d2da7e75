-- A row of acemq.doctor().

CREATE TYPE acemq._check AS (name text, ok boolean, detail text, hint text);
COMMENT ON TYPE acemq._check IS 'internal: a row of acemq.doctor()';
