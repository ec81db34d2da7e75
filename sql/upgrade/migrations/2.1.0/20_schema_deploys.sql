-- Not columns of the registry, whose tables the AceMQ libraries share, and whose rows never change.
CREATE TABLE acemq.deploy_schema (
    subject  text COLLATE "C" NOT NULL,
    deploy   text COLLATE "C" NOT NULL,
    version  integer NOT NULL,
    is_named boolean NOT NULL,
    CONSTRAINT deploy_schema_pkey PRIMARY KEY (subject, deploy, version)
);
COMMENT ON TABLE acemq.deploy_schema IS 'the versions of JSON schemas that each deploy has ever named';
COMMENT ON COLUMN acemq.deploy_schema.subject IS 'as in the registry';
COMMENT ON COLUMN acemq.deploy_schema.deploy IS 'its name';
COMMENT ON COLUMN acemq.deploy_schema.version IS 'as in the registry';
COMMENT ON COLUMN acemq.deploy_schema.is_named IS 'false once a later run of the deploy has omitted it';

-- It has no unique key on the pair, because concurrent senders would wait for each other there.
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
