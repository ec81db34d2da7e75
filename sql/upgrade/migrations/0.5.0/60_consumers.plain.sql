-- What the plain SQL install needs for consumers, in place of C functions and shared memory.

-- sql/plain/consumer_calls.sql explains this table.  The handler is an oid, because a regproc column stops pg_upgrade.
CREATE TABLE acemq._consumer_call (caller name, action text, name text, queue text, handler oid, options jsonb);
COMMENT ON TABLE acemq._consumer_call IS 'internal: always empty; a row inserted here is a call of a function that manages consumers';

-- Triggers fire in the order of their names.  The functions get their bodies from the function files.
CREATE FUNCTION acemq._consumer_call_identify() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE FUNCTION acemq._consumer_call_run() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER identify BEFORE INSERT ON acemq._consumer_call FOR EACH ROW EXECUTE FUNCTION acemq._consumer_call_identify();
CREATE TRIGGER run BEFORE INSERT ON acemq._consumer_call FOR EACH ROW EXECUTE FUNCTION acemq._consumer_call_run();
ALTER TABLE acemq._consumer_call ENABLE ALWAYS TRIGGER identify, ENABLE ALWAYS TRIGGER run;

CREATE TABLE acemq.consumer_reports (
    consumer uuid NOT NULL,
    process  text COLLATE "C" NOT NULL,
    seen_at  timestamptz NOT NULL DEFAULT clock_timestamp(),
    handlers integer NOT NULL,
    report   jsonb NOT NULL,
    CONSTRAINT consumer_reports_pkey PRIMARY KEY (consumer, process)
) WITH (fillfactor = 50);
COMMENT ON TABLE acemq.consumer_reports IS 'what each acemq-relay process has last reported of each consumer';
COMMENT ON COLUMN acemq.consumer_reports.process IS 'empty in the row that has the counters of processes that are long gone';
COMMENT ON COLUMN acemq.consumer_reports.handlers IS 'the handler connections of the whole process; -1 after it has stopped';
