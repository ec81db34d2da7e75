-- The extension keeps the depths of queues in shared memory.
CREATE TABLE acemq.queue_report (
    only_row boolean PRIMARY KEY DEFAULT true CHECK (only_row),
    report   jsonb NOT NULL
);
COMMENT ON TABLE acemq.queue_report IS
    'what acemq-relay last learned about the queues; the view acemq.queues shows it';
