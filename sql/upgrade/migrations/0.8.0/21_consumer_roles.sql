-- sql/common/consumer/consumer_role.sql explains this table.

CREATE TABLE acemq.consumer_role (
    consumer          uuid PRIMARY KEY,
    run_as            name NOT NULL,
    role              oid NOT NULL,
    system_identifier bigint NOT NULL
);
COMMENT ON TABLE acemq.consumer_role IS 'internal: identifies the role of a consumer after a rename';
COMMENT ON COLUMN acemq.consumer_role.consumer IS 'its id';
COMMENT ON COLUMN acemq.consumer_role.run_as IS 'the name of its role when it was last defined';
COMMENT ON COLUMN acemq.consumer_role.role IS 'the role that had this name';
COMMENT ON COLUMN acemq.consumer_role.system_identifier IS 'of the server on which the OID is valid';

INSERT INTO acemq.consumer_role
SELECT c.id, c.run_as, r.oid, s.system_identifier
FROM acemq.consumer c JOIN pg_catalog.pg_roles r ON r.rolname = c.run_as,
     pg_catalog.pg_control_system() s;

CREATE TRIGGER guard AFTER INSERT OR UPDATE ON acemq.consumer_role
    FOR EACH ROW EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.consumer_role ENABLE ALWAYS TRIGGER guard;
COMMENT ON TRIGGER guard ON acemq.consumer_role IS 'lets only superusers write the table directly';
