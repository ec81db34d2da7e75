-- The parts of sql/common/topology/topology.sql that are written in C.

CREATE OR REPLACE FUNCTION acemq._declaration_changed() RETURNS trigger
LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_declaration_changed';
COMMENT ON FUNCTION acemq._declaration_changed IS 'internal: tells the worker that this transaction changes declarations';

CREATE OR REPLACE FUNCTION acemq._declaration_repeated() RETURNS void
LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_declaration_repeated';
COMMENT ON FUNCTION acemq._declaration_repeated IS 'internal: asks the worker to apply all declarations again';

CREATE OR REPLACE FUNCTION acemq._check_arguments(arguments jsonb) RETURNS void
LANGUAGE c STABLE STRICT AS 'MODULE_PATHNAME', 'acemq_check_arguments';
COMMENT ON FUNCTION acemq._check_arguments IS 'internal: raises an error unless the value can be sent as AMQP arguments';
