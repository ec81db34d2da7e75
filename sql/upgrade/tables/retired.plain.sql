-- Nothing uses these, but the data-only dumps of earlier releases name them.

CREATE TABLE acemq._consumer_call (
    caller name PRIMARY KEY, action text, name text, queue text, handler oid, options jsonb);
COMMENT ON TABLE acemq._consumer_call IS 'internal: a placeholder for older dumps';

CREATE TABLE acemq.watched_function (
    id         oid PRIMARY KEY,
    version    xid NOT NULL,
    names      name[] NOT NULL,
    attributes name[] NOT NULL,
    relations  name[] NOT NULL,
    new_fields name[] NOT NULL
);
COMMENT ON TABLE acemq.watched_function IS 'internal: a placeholder for older dumps';
COMMENT ON COLUMN acemq.watched_function.version IS 'the xmin of its row in pg_proc';
COMMENT ON COLUMN acemq.watched_function.names IS
    'relations and types of which a session keeps something when it runs the function';
COMMENT ON COLUMN acemq.watched_function.attributes IS
    'for each of the names: a column of that relation, or empty for a type';
COMMENT ON COLUMN acemq.watched_function.relations IS 'all relations that it names';
COMMENT ON COLUMN acemq.watched_function.new_fields IS
    'of a trigger function: the fields to which it assigns';

CREATE TABLE acemq.watched_definition (
    kind       text COLLATE "C",
    name       name,
    attribute  name,
    schema     name,
    definition text COLLATE "C" NOT NULL,
    changed_at timestamptz,
    PRIMARY KEY (kind, name, attribute, schema)
);
COMMENT ON TABLE acemq.watched_definition IS 'internal: a placeholder for older dumps';
COMMENT ON COLUMN acemq.watched_definition.kind IS
    'type (of a column, or by its name), role (its settings) or catalog (all columns)';
COMMENT ON COLUMN acemq.watched_definition.changed_at IS
    'when a change was noticed; sessions that began before it are outdated';

CREATE SEQUENCE acemq.round_check_due;
COMMENT ON SEQUENCE acemq.round_check_due IS 'internal: a placeholder for older dumps';

CREATE SEQUENCE acemq.failure_check_due;
COMMENT ON SEQUENCE acemq.failure_check_due IS 'internal: a placeholder for older dumps';

CREATE SEQUENCE acemq.hint_request;
COMMENT ON SEQUENCE acemq.hint_request IS 'internal: a placeholder for older dumps';
