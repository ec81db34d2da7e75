-- Its result gains columns.
DROP FUNCTION IF EXISTS acemq._relay_heartbeat(text, text, interval, bigint[], text[], text[], text);
