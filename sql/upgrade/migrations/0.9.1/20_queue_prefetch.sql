-- An ordered consumer keeps its order when its prefetch is lowered: see core/receiver/prefetch.c.

CREATE TABLE acemq.queue_prefetch (
    queue    text COLLATE "C" NOT NULL,
    prefetch integer NOT NULL,
    CONSTRAINT queue_prefetch_pkey PRIMARY KEY (queue)
);
COMMENT ON TABLE acemq.queue_prefetch IS 'the latest ordered subscription to each queue';
COMMENT ON COLUMN acemq.queue_prefetch.queue IS 'the name of the queue';
COMMENT ON COLUMN acemq.queue_prefetch.prefetch IS 'the most messages that it can have requeued';

INSERT INTO acemq.queue_prefetch
SELECT coalesce(moving_from[1], queue), max(prefetch)
FROM acemq.consumer WHERE ordered_by IS NOT NULL GROUP BY 1;
