-- Sagas: their definitions and runs.  Each saga also has a consumer "saga:NAME", which holds its
-- queue and its role.

CREATE TABLE acemq.saga (
    name    text COLLATE "C" NOT NULL,
    version integer NOT NULL,
    steps   jsonb NOT NULL,
    CONSTRAINT saga_pkey PRIMARY KEY (name, version)
);
COMMENT ON TABLE acemq.saga IS 'saga definitions; new runs use the highest version';
COMMENT ON COLUMN acemq.saga.name IS 'the name of the saga';
COMMENT ON COLUMN acemq.saga.version IS 'grows with each change of the steps';
COMMENT ON COLUMN acemq.saga.steps IS
    'the steps, with qualified function names and defaults filled in';

-- Most steps change no indexed column, and the free space lets them be HOT updates.
CREATE TABLE acemq.saga_run (
    id                  uuid NOT NULL,
    started_at          timestamptz NOT NULL,
    finished_at         timestamptz,
    version             integer NOT NULL,
    step_index          integer,
    attempt             integer NOT NULL DEFAULT 1,
    request             integer NOT NULL DEFAULT 1,
    in_doubt            boolean NOT NULL DEFAULT false,
    name                text COLLATE "C" NOT NULL,
    key                 text COLLATE "C",
    state               text COLLATE "C" NOT NULL,
    data                jsonb NOT NULL,
    completed           text[] NOT NULL DEFAULT '{}',
    failed_at           text,
    failure             text,
    to_compensate       integer[],
    unresolved          text[] NOT NULL DEFAULT '{}',
    compensation_errors jsonb,
    sent_at             timestamptz NOT NULL DEFAULT now(),
    uncallable_since    timestamptz,
    waits_until         timestamptz,
    signals             jsonb,
    problem             text,
    retry_at            timestamptz,
    correlation_id      text COLLATE "C",
    unanswered          jsonb,
    last_request        integer,
    CONSTRAINT saga_run_pkey PRIMARY KEY (id)
) WITH (fillfactor = 80);

-- saga_start() starts one run for a key, and saga_id() finds it.
CREATE UNIQUE INDEX saga_run_key ON acemq.saga_run (name, key) WHERE key IS NOT NULL;
-- _saga_resend_overdue() must not read the runs that await no message: they wait, or are stalled.
CREATE INDEX saga_run_open ON acemq.saga_run (
    state, (CASE WHEN retry_at IS NULL THEN coalesce(waits_until, '-infinity') END))
    WHERE state IN ('running', 'compensating', 'unresolved');
-- For _saga_try_stalled() and the doctor.
CREATE INDEX saga_run_stalled ON acemq.saga_run (name, step_index, retry_at)
    WHERE problem IS NOT NULL;
-- For find_message().
CREATE INDEX saga_run_correlation ON acemq.saga_run (correlation_id)
    WHERE correlation_id IS NOT NULL;
-- For _purge_runs() and saga_purge().
CREATE INDEX saga_run_finished ON acemq.saga_run (finished_at)
    WHERE finished_at IS NOT NULL AND state <> 'unresolved';

COMMENT ON TABLE acemq.saga_run IS
    'the state of each run of a saga; read it through the view acemq.sagas';
COMMENT ON COLUMN acemq.saga_run.id IS 'as saga_start() returned it';
COMMENT ON COLUMN acemq.saga_run.started_at IS 'the start of the transaction that started the run';
COMMENT ON COLUMN acemq.saga_run.finished_at IS 'null while it is running or compensating';
COMMENT ON COLUMN acemq.saga_run.version IS 'of the definition that it began with';
COMMENT ON COLUMN acemq.saga_run.step_index IS 'of the current step, from 0; null when finished';
COMMENT ON COLUMN acemq.saga_run.attempt IS 'of the current action or compensation, from 1';
COMMENT ON COLUMN acemq.saga_run.request IS
    'the number that the awaited message has in its correlation id';
COMMENT ON COLUMN acemq.saga_run.in_doubt IS
    'the current remote action may have happened although no reply says so';
COMMENT ON COLUMN acemq.saga_run.name IS 'of the saga';
COMMENT ON COLUMN acemq.saga_run.key IS 'unique among the runs of a saga';
COMMENT ON COLUMN acemq.saga_run.state IS
    'running, compensating, complete, compensated or unresolved';
COMMENT ON COLUMN acemq.saga_run.data IS 'what each step receives';
COMMENT ON COLUMN acemq.saga_run.completed IS 'steps whose action has succeeded';
COMMENT ON COLUMN acemq.saga_run.failed_at IS 'the step whose action has failed';
COMMENT ON COLUMN acemq.saga_run.failure IS
    'why; while running, a cancellation that is not acted on yet';
COMMENT ON COLUMN acemq.saga_run.to_compensate IS
    'indexes of the steps to compensate after the current one';
COMMENT ON COLUMN acemq.saga_run.unresolved IS 'steps whose compensation has failed';
COMMENT ON COLUMN acemq.saga_run.compensation_errors IS 'the error of each unresolved step';
COMMENT ON COLUMN acemq.saga_run.sent_at IS
    'when the message for the current attempt was due to be sent';
COMMENT ON COLUMN acemq.saga_run.uncallable_since IS 'when the current step first stalled';
COMMENT ON COLUMN acemq.saga_run.waits_until IS
    'when the current sleep or wait ends; null at any other step';
COMMENT ON COLUMN acemq.saga_run.signals IS
    'the data of the signals that have come before their steps, by name';
COMMENT ON COLUMN acemq.saga_run.problem IS
    'the error that has stalled the current step; null unless the run is stalled';
COMMENT ON COLUMN acemq.saga_run.retry_at IS
    'when a stalled run is next tried; null while its message is under way';
COMMENT ON COLUMN acemq.saga_run.correlation_id IS
    'under which the run was started; null: its own id';
COMMENT ON COLUMN acemq.saga_run.unanswered IS
    'by step, the request numbers of the remote compensations that may have happened without a reply';
COMMENT ON COLUMN acemq.saga_run.last_request IS
    'the highest of the earlier request numbers; null until saga_retry(), which can go back to one';

-- The doctor reports a saga's step at which run after run fails.
CREATE TABLE acemq.saga_failure (
    saga  text COLLATE "C" NOT NULL,
    step  text COLLATE "C" NOT NULL,
    run   uuid NOT NULL,
    error text NOT NULL,
    CONSTRAINT saga_failure_pkey PRIMARY KEY (saga, step, run)
);
COMMENT ON TABLE acemq.saga_failure IS
    'the first ten runs that have failed at a step since one got past it, other than by a refusal';
COMMENT ON COLUMN acemq.saga_failure.saga IS 'the name of the saga';
COMMENT ON COLUMN acemq.saga_failure.step IS 'the name of the step';
COMMENT ON COLUMN acemq.saga_failure.run IS 'the id of the run, which may have been purged since';
COMMENT ON COLUMN acemq.saga_failure.error IS 'the beginning of its error';
