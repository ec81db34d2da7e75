-- A scheduled message arrives after others that were added later, so the id of a row does not give the order.

ALTER TABLE acemq.test_arrival ADD COLUMN place bigint;
UPDATE acemq.test_arrival SET place = row_id WHERE true;  -- pg-safeupdate demands a WHERE
CREATE INDEX test_arrival_place ON acemq.test_arrival (place);
COMMENT ON TABLE acemq.test_arrival IS 'the messages that test_drain() has found due';
COMMENT ON COLUMN acemq.test_arrival.queues IS 'all queues that it has reached; none while it is still in the outbox';
COMMENT ON COLUMN acemq.test_arrival.place IS 'in the order of arrival';
