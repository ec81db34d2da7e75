-- How operators and the retention find their way among held messages, of which there may be millions.

-- With "lane IS NOT NULL" the planner could take the index of all held messages for such a query.
CREATE INDEX dead_letter_holder ON acemq.dead_letter (consumer_id, id)
    WHERE kind <> 'held' AND pg_catalog.num_nonnulls(lane) = 1;

-- A key can be too long for a B-tree.
CREATE INDEX dead_letter_ordering_key ON acemq.dead_letter (pg_catalog.left(ordering_key, 100))
    WHERE ordering_key IS NOT NULL;

-- The retention never deletes a row with a lane.
DROP INDEX acemq.dead_letter_failed_at;
CREATE INDEX dead_letter_failed_at ON acemq.dead_letter (failed_at) WHERE lane IS NULL;
