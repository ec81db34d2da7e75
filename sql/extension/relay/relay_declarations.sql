-- What sql/common/relay/relay_declarations.sql needs from the extension.

CREATE OR REPLACE FUNCTION acemq._declarations_that_wait() RETURNS uuid[]
    LANGUAGE sql AS $$ SELECT NULL::uuid[] $$;
COMMENT ON FUNCTION acemq._declarations_that_wait IS
    'internal: the declarations that wait for leased messages, in the plain SQL install only';
