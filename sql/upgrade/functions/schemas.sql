-- What the releases before 4.0.0 have recorded about the schemas of deploys.
--
-- They let a consumer take a subject that its file had omitted, except as far as a row of
-- acemq.schema_guard forbade it.  Now it takes only what its file registers.  So that no message
-- begins to wait, deploy_schema.still_taken keeps what each consumer took, until the file changes its
-- versions of the subject.  A null there marks the rows that are still to be carried over.

-- A guard's `readable` is the highest version that the consumer read without the subject.
CREATE OR REPLACE FUNCTION acemq._versions_past_guard(subject text, readable integer)
    RETURNS int8multirange LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT coalesce(range_agg(versions), '{}') FROM (
        SELECT int8range(NULL, readable, '(]')
        UNION ALL
        SELECT int8range(version, version, '[]') FROM acemq.validator_detail v
        WHERE v.subject = $1 AND coalesce(oldest_reader, 1) <= readable) AS taken (versions)
    WHERE readable IS DISTINCT FROM 0
$$;
COMMENT ON FUNCTION acemq._versions_past_guard IS 'internal: the versions that a guard of 3.0.0 let pass';

-- A lower version was checked against its own schema, unless the file had dropped it.
CREATE OR REPLACE FUNCTION acemq._versions_below_named(deploy text, subject text)
    RETURNS int8multirange LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    WITH own AS (SELECT * FROM acemq.deploy_schema d WHERE d.subject = $2 AND d.deploy = $1)
    SELECT range_agg(int8range(schema_version, schema_version, '[]')) FROM acemq.schema_versions($2)
    WHERE schema_version < (SELECT max(version) FROM own WHERE is_named)
      AND schema_version NOT IN (SELECT version FROM own)
$$;
COMMENT ON FUNCTION acemq._versions_below_named IS
    'internal: the lower versions of a subject that others have registered, and a deploy never has';

-- A removed consumer counts, because it may return.
CREATE OR REPLACE FUNCTION acemq._consumers_with_guards(subject text)
    RETURNS TABLE (name text, deploy text, is_guarded boolean, readable integer, routes jsonb)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT c.name, c.deploy, g.consumer IS NOT NULL, g.readable, g.routes
    FROM (SELECT id, name, deploy FROM acemq.consumer
          UNION ALL
          SELECT (consumer ->> 'id')::uuid, name, consumer ->> 'deploy' FROM acemq.former_consumer
          WHERE NOT has_successor AND name NOT IN (SELECT name FROM acemq.consumer)) c
    LEFT JOIN acemq.schema_guard g ON g.consumer = c.id AND g.subject = $1 AND g.is_active
    WHERE c.deploy IS NOT NULL
$$;
COMMENT ON FUNCTION acemq._consumers_with_guards IS
    'internal: the consumers of all deploys, each with its active guard of 3.0.0 for a subject';

-- Such a guard stopped only the messages of one type that came by certain routes.  consumer_defer()
-- stops more than that, so only the user can choose it.
CREATE OR REPLACE FUNCTION acemq._warn_of_route_guards(subject text) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._warn(
        format('consumer "%s" now gets the messages of type "%s" that the rollback of deploy "%s" '
               'has kept from it', name, subject, deploy),
        acemq._lines_to_add(
            'If its handler cannot read them, run this now, and add it to the file',
            ARRAY(SELECT DISTINCT acemq._defer_statement(name, route ->> 'routing_key')
                  FROM jsonb_array_elements(routes) route)))
    FROM acemq._consumers_with_guards(subject) WHERE routes IS NOT NULL AND readable IS DISTINCT FROM 0
    ORDER BY name
$$;
COMMENT ON FUNCTION acemq._warn_of_route_guards IS
    'internal: warns of the guards of 3.0.0 that cannot be carried over';

CREATE OR REPLACE FUNCTION acemq._carry_over_subject(subject text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    old record;
    taken jsonb;
BEGIN
    -- A validator kept its fingerprint only while it was in force.
    PERFORM acemq._note_migrated_version($1, v.version) FROM acemq.schema_validator v
    WHERE v.subject = $1 AND v.fingerprint <> ''
      AND v.version <= (SELECT max(checked_up_to) FROM acemq.deploy_schema d WHERE d.subject = $1);
    PERFORM acemq._note_migrated_version($1, 0)
    WHERE NOT acemq._schema_is_checked($1)
      AND EXISTS (SELECT FROM acemq.schema_validator v WHERE v.subject = $1 AND v.fingerprint <> '');

    -- A guard followed its consumer to a deploy that never had the subject.
    INSERT INTO acemq.deploy_schema (subject, deploy, version, is_named)
    SELECT DISTINCT $1, c.deploy, 0, false FROM acemq._consumers_with_guards($1) c
    WHERE is_guarded
      AND c.deploy COLLATE "C" NOT IN (SELECT d.deploy FROM acemq.deploy_schema d WHERE d.subject = $1);

    FOR old IN SELECT d.deploy COLLATE "default", bool_or(is_named) AS is_named FROM acemq.deploy_schema d
               WHERE d.subject = $1 AND still_taken IS NULL GROUP BY d.deploy LOOP
        IF old.is_named THEN
            SELECT jsonb_object_agg(name, versions) INTO taken
            FROM acemq._consumers_with_guards($1), acemq._versions_below_named(old.deploy, $1) versions
            WHERE deploy = old.deploy AND versions IS NOT NULL;
        ELSE
            SELECT jsonb_object_agg(name, acemq._versions_past_guard($1, readable)) INTO taken
            FROM acemq._consumers_with_guards($1) WHERE deploy = old.deploy HAVING bool_or(is_guarded);
            PERFORM acemq._forget_subject(old.deploy, $1) WHERE NOT FOUND;
        END IF;
        UPDATE acemq.deploy_schema d SET still_taken = coalesce(taken, '{}')
        WHERE d.subject = $1 AND d.deploy = old.deploy;
    END LOOP;
    PERFORM acemq._warn_of_route_guards($1);
END
$$;
COMMENT ON FUNCTION acemq._carry_over_subject IS 'internal: _carry_over_schemas() for one subject';

-- A dump brings its rows after the install, so relay_resume() and deploy_begin() call this too.
CREATE OR REPLACE FUNCTION acemq._carry_over_schemas() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off SET enable_seqscan = on
AS $$
BEGIN
    -- The versions that an open deploy has registered have no rows yet.
    IF (acemq._open_deploy()).name IS NOT NULL THEN
        RETURN;
    END IF;
    PERFORM acemq._note_migrated_version(subject COLLATE "default", version)
    FROM (SELECT subject, version FROM acemq.schema_validator WHERE fingerprint <> ''
          EXCEPT SELECT subject, version FROM acemq.deploy_schema) unrecorded;
    PERFORM acemq._carry_over_subject(subject COLLATE "default")
    FROM (SELECT DISTINCT subject FROM acemq.deploy_schema WHERE still_taken IS NULL ORDER BY 1) old;
END
$$;
COMMENT ON FUNCTION acemq._carry_over_schemas IS
    'internal: brings what an earlier release has recorded about schemas and deploys up to date';

-- Without still_taken, a running consumer would begin to refuse messages.  So this reading stays.
CREATE OR REPLACE FUNCTION acemq._nearest_for(consumer text, deploy text, subject text, version integer)
    RETURNS integer LANGUAGE plpgsql STABLE
AS $$
BEGIN
    RETURN (
        SELECT CASE WHEN nearest IS NULL OR taken @> $4::bigint THEN NULL
                    WHEN taken IS NOT NULL AND is_omitted THEN 0
                    ELSE nearest END
        FROM acemq._nearest_named($2, $3, $4),
             (SELECT min(d.still_taken ->> $1)::int8multirange, NOT bool_or(d.is_named)
              FROM acemq.deploy_schema d WHERE d.subject = $3 AND d.deploy = $2) old (taken, is_omitted));
END $$;
COMMENT ON FUNCTION acemq._nearest_for IS
    'internal: _nearest_named(), except for what a consumer took before the upgrade to 4.0.0';
