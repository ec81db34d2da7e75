-- A row that awaits a release is no dead letter, so the indexes that count dead letters must tell them apart.

DROP INDEX acemq.dead_letter_consumer;
CREATE INDEX dead_letter_consumer ON acemq.dead_letter (consumer, queue, kind, awaits);

DROP INDEX acemq.dead_letter_error_group;
CREATE INDEX dead_letter_error_group ON acemq.dead_letter (error_group, id)
    INCLUDE (consumer_id, run_as, consumer, lane, failed_at)
    WHERE error_group IS NOT NULL AND kind IN ('dead_lettered', 'parked') AND awaits IS NULL;

DROP INDEX acemq.dead_letter_holder;
CREATE INDEX dead_letter_holder ON acemq.dead_letter (consumer_id, id) INCLUDE (lane, awaits)
    WHERE kind <> 'held' AND pg_catalog.num_nonnulls(lane) = 1;

DROP INDEX acemq.dead_letter_long_postponed;
CREATE INDEX dead_letter_long_postponed ON acemq.dead_letter (consumer_id, postponed_since)
    WHERE postponed_at - postponed_since >= interval '5 minutes';
