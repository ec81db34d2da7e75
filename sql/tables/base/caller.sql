-- A SECURITY DEFINER function cannot see who has called it.  An argument of this type tells it, and
-- cannot name another role, because the constraint is checked before the function is entered.
-- Nobody else may create a column of the type, so a role cannot keep a value for the time after it
-- has lost a membership.
CREATE DOMAIN acemq._caller AS name CHECK (VALUE IS NOT DISTINCT FROM current_user);
REVOKE USAGE ON TYPE acemq._caller FROM PUBLIC;
COMMENT ON DOMAIN acemq._caller IS
    'internal: the name of the role that calls a SECURITY DEFINER function';
