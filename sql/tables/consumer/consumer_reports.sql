-- What acemq-relay keeps of the consumers that it serves.  With the extension, those are endpoints.

CREATE TABLE acemq.consumer_lease (
    consumer  uuid PRIMARY KEY,
    process   text COLLATE "C" NOT NULL,
    until     timestamptz NOT NULL,
    took_over boolean NOT NULL DEFAULT false
);
COMMENT ON TABLE acemq.consumer_lease IS 'which acemq-relay process serves each ordered consumer';
COMMENT ON COLUMN acemq.consumer_lease.took_over IS
    'the previous process did not release it, and may still hold messages';

CREATE TABLE acemq.consumer_reports (
    consumer uuid NOT NULL,
    process  text COLLATE "C" NOT NULL,
    seen_at  timestamptz NOT NULL DEFAULT clock_timestamp(),
    handlers integer NOT NULL,
    report   jsonb NOT NULL,
    CONSTRAINT consumer_reports_pkey PRIMARY KEY (consumer, process)
) WITH (fillfactor = 50);
COMMENT ON TABLE acemq.consumer_reports IS
    'what each acemq-relay process has last reported of each consumer';
COMMENT ON COLUMN acemq.consumer_reports.process IS
    'empty in the row that has the counters of processes that are long gone';
COMMENT ON COLUMN acemq.consumer_reports.handlers IS
    'the handler connections of the whole process; -1 after it has stopped';

CREATE TABLE acemq.consumer_process (
    process   text COLLATE "C",
    role      name,
    seen_at   timestamptz NOT NULL,
    consumers uuid[] NOT NULL,
    CONSTRAINT consumer_process_pkey PRIMARY KEY (process, role)
);
COMMENT ON TABLE acemq.consumer_process IS
    'the last sign of life of each acemq-relay process that serves consumers';
COMMENT ON COLUMN acemq.consumer_process.consumers IS 'those whose reports still held at that time';

CREATE SEQUENCE acemq.consumer_flush;
COMMENT ON SEQUENCE acemq.consumer_flush IS
    'internal: set by a transaction that has to write WAL, which takes no lock and leaves no dead row';
