-- There is no unique key on the subject and queue, because concurrent senders would wait for each
-- other there.
CREATE TABLE acemq.reply_queue (
    subject text COLLATE "C" NOT NULL,
    queue   text COLLATE "C" NOT NULL,
    id      uuid NOT NULL DEFAULT pg_catalog.gen_random_uuid(),
    CONSTRAINT reply_queue_pkey PRIMARY KEY (subject, queue, id)
);
COMMENT ON TABLE acemq.reply_queue IS
    'this database''s queues that its requests with a JSON schema have named in reply_to';
COMMENT ON COLUMN acemq.reply_queue.subject IS 'the type of the requests';
COMMENT ON COLUMN acemq.reply_queue.queue IS 'where their replies arrive';
COMMENT ON COLUMN acemq.reply_queue.id IS 'tells rows apart that concurrent requests have added';
