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
