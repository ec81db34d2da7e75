-- These get other arguments: see shortcuts.sql and sweep.sql in sql/plain/relay.
DROP FUNCTION IF EXISTS acemq._take_all, acemq._free_lanes;
