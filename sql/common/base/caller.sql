-- Who is calling, and for which roles it may act.

CREATE OR REPLACE FUNCTION acemq._may_become(caller name, role name) RETURNS boolean
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    -- PostgreSQL 16 separates the right to SET ROLE from membership.
    SELECT EXISTS (SELECT FROM pg_roles WHERE rolname = caller AND rolsuper)
        OR EXISTS (SELECT FROM pg_roles r WHERE r.rolname = role AND pg_has_role(caller, r.oid,
                       CASE WHEN current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE 'MEMBER' END))
$$;
COMMENT ON FUNCTION acemq._may_become IS 'internal: whether the caller may SET ROLE to the role; a superuser always may';

CREATE OR REPLACE FUNCTION acemq._is_operator(caller name) RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT has_function_privilege(caller, 'acemq.relay_pause()'::regprocedure, 'EXECUTE') IS TRUE
$$;
COMMENT ON FUNCTION acemq._is_operator IS 'internal: whether a role holds the privilege set operator';

-- Computed, because a rollback would undo a stored name.
CREATE OR REPLACE FUNCTION acemq._session_name() RETURNS text LANGUAGE sql STABLE AS $$
    SELECT overlay(overlay(left(encode(sha256(convert_to(concat_ws(' ', pg_backend_pid(), inet_client_addr(), inet_client_port(),
        extract(epoch FROM pg_postmaster_start_time())), 'UTF8')), 'hex'), 32) PLACING '4' FROM 13) PLACING '8' FROM 17)::uuid::text
$$;
COMMENT ON FUNCTION acemq._session_name IS 'internal: a UUID of this session';
