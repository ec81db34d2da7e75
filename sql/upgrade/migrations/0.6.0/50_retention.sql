-- What has expired is found without reading what has not.  Finishing a run changes an indexed column anyway.

CREATE INDEX saga_run_finished ON acemq.saga_run (finished_at) WHERE finished_at IS NOT NULL AND state <> 'unresolved';
CREATE INDEX dead_letter_failed_at ON acemq.dead_letter (failed_at);
