-- What sql/common/testing needs from the extension.

CREATE OR REPLACE FUNCTION acemq._refuse_if_relaying(function_name text) RETURNS void
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_refuse_if_relaying';
COMMENT ON FUNCTION acemq._refuse_if_relaying IS 'internal: raises an error if this database is set up to send';

-- A shared claim-check store runs users' code, so a SECURITY DEFINER function must not ask for the content.
CREATE OR REPLACE FUNCTION acemq._test_read(row_id bigint, queue text, with_content boolean,
    OUT message acemq.message, OUT properties bytea, OUT problem text, OUT undecodable boolean)
    LANGUAGE c SET enable_seqscan = off SET jit = off AS 'MODULE_PATHNAME', 'acemq_test_read';
COMMENT ON FUNCTION acemq._test_read IS 'internal: a row of the outbox as it would be received, and why it has no payload';

CREATE OR REPLACE FUNCTION acemq._test_role_problem(role name) RETURNS text LANGUAGE sql AS $$ SELECT NULL $$;
COMMENT ON FUNCTION acemq._test_role_problem IS 'internal: why _test_run_as() cannot switch to a role; in the extension it always can';

CREATE OR REPLACE FUNCTION acemq._test_run_as(role name, path text, query text, m acemq.message,
                                              correlation_id text, causation_id text, traceparent text, tracestate text)
RETURNS text LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_test_run_as';
COMMENT ON FUNCTION acemq._test_run_as IS
    'internal: runs a query on a message, and then the deferred triggers, as a role that the caller may become';

CREATE OR REPLACE FUNCTION acemq._test_slip_step(row_id bigint, queue text, pipeline text, slip_form text, body bytea, content_type text)
RETURNS text LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_test_slip_step';
COMMENT ON FUNCTION acemq._test_slip_step IS
    'internal: returns why the routing slip of a row cannot be followed; with a content type, also sends the body on';

-- It has its own name because an update extends a privilege set only for roles that hold all its older members.
CREATE OR REPLACE FUNCTION acemq._test_saga_handle(m acemq.message) RETURNS void
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_handle';
COMMENT ON FUNCTION acemq._test_saga_handle IS 'internal: _saga_handle() for the set tester';

CREATE OR REPLACE FUNCTION acemq._test_saga_failed(token text, reason text, final boolean) RETURNS text
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_test_saga_failed';
COMMENT ON FUNCTION acemq._test_saga_failed IS 'internal: records a failed step in its run, and returns the outcome; null if it has no run';
