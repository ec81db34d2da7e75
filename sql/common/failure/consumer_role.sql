-- Whose consumer it is after its role was renamed or dropped.
--
-- A consumer names its role, because a dump keeps no OIDs.  When no role has that name any more, the
-- OID in acemq.consumer_role tells a renamed role, which keeps the consumer, from a dropped one.  A
-- consumer without a role is left to the operators, who can read all dead letters anyway.
--
-- acemq's owner may take any consumer over, or drop it.  That role can change the table anyway, and a
-- dump that it has restored names the roles of the original.

CREATE OR REPLACE FUNCTION acemq._owns_consumers(caller name) RETURNS boolean
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._may_become(caller, pg_get_userbyid(relowner))
    FROM pg_class WHERE oid = 'acemq.consumer'::regclass
$$;
COMMENT ON FUNCTION acemq._owns_consumers IS 'internal: whether a role owns the table of consumers';

-- The caller has locked or inserted the consumer's row.
CREATE OR REPLACE FUNCTION acemq._consumer_note_role(c acemq.consumer) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    INSERT INTO acemq.consumer_role
    SELECT c.id, c.run_as, r.oid, own.system_identifier
    FROM pg_roles r, acemq._own_identity() own WHERE r.rolname = c.run_as
    EXCEPT SELECT * FROM acemq.consumer_role WHERE consumer = c.id
    ON CONFLICT (consumer) DO UPDATE
    SET run_as = excluded.run_as, role = excluded.role, system_identifier = excluded.system_identifier
$$;
COMMENT ON FUNCTION acemq._consumer_note_role IS 'internal: stores the OID of a consumer''s role';

CREATE OR REPLACE FUNCTION acemq._consumer_owner(c acemq.consumer) RETURNS name
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT coalesce(
        (SELECT rolname FROM pg_roles WHERE rolname = c.run_as),
        (SELECT r.rolname
         FROM acemq.consumer_role noted JOIN acemq._own_identity() USING (system_identifier)
         JOIN pg_roles r ON r.oid = noted.role
         WHERE noted.consumer = c.id AND noted.run_as = c.run_as))
$$;
COMMENT ON FUNCTION acemq._consumer_owner IS
    'internal: the present name of a consumer''s role; null if it was dropped or is not known';

CREATE OR REPLACE FUNCTION acemq._consumer_follow_role(c acemq.consumer, new_name name)
RETURNS acemq.consumer
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
    UPDATE acemq.dead_letter SET run_as = new_name
    WHERE consumer = c.name AND consumer_id = c.id AND run_as = c.run_as;
    UPDATE acemq.consumer_role SET run_as = new_name WHERE consumer = c.id;
    UPDATE acemq.consumer SET run_as = new_name WHERE name = c.name RETURNING *;
$$;
COMMENT ON FUNCTION acemq._consumer_follow_role IS
    'internal: gives a consumer and its dead letters the new name of their role';

-- A view calls functions with the reader's privileges, so it repeats the rule of _may_become().
CREATE OR REPLACE VIEW acemq._own_role AS
SELECT rolname FROM pg_catalog.pg_roles
WHERE pg_catalog.pg_has_role(oid, CASE WHEN pg_catalog.current_setting('server_version_num')::integer >= 160000
                                       THEN 'SET' ELSE 'MEMBER' END);
COMMENT ON VIEW acemq._own_role IS 'internal: the roles that the current role may become';
