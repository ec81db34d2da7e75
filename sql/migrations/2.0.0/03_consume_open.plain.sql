-- _consume_open() loses the column `snapshot`.
carried_grants := carried_grants || ARRAY(
    SELECT format('GRANT EXECUTE ON FUNCTION acemq._consume_open TO %s',
                  CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
    FROM pg_proc, aclexplode(proacl)
    WHERE pronamespace = 'acemq'::regnamespace AND proname = '_consume_open' AND grantee <> proowner);
DROP FUNCTION IF EXISTS acemq._consume_open;
