-- The last step of a release, after its migrations: psql -f deploy.sql

\set ON_ERROR_STOP on
\ir db/definitions.sql

-- This fails if the broker refuses a declaration. It is not in the definitions file, because a
-- test database runs that file without a broker.
SELECT acemq.topology_wait('1 min');
