-- The JSON schemas that deploys register.
--
-- A registration is permanent, so a rollback cannot undo it.  acemq.deploy_schema records instead which
-- versions the file of each deploy has now.  Once a deploy has registered a subject, its consumers take
-- only what those versions can read (consumer_schemas.sql).  A subject's payloads are checked unless
-- all its rows are unnamed.
--
-- The rows of the deploy '' belong to none.  A named one is a version that a migration has registered.
-- An unnamed one remains of a deploy that has called schema_stop_check(), so that the consumers of other
-- deploys do not take that version for a migration's.
--
-- Until the deploy ends, a registered version is a row of acemq.deploy_item: see _schema_enforce().

CREATE OR REPLACE FUNCTION acemq._named_schemas(this text) RETURNS TABLE (subject text, version integer)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT name::jsonb ->> 0, (name::jsonb ->> 1)::integer
    FROM acemq.deploy_item WHERE deploy = this AND kind = 'schema' AND is_named
$$;
COMMENT ON FUNCTION acemq._named_schemas IS 'internal: the JSON versions that the open deploy has registered';

-- A file whose versions change speaks for itself, so what the upgrade has carried over ends.
CREATE OR REPLACE FUNCTION acemq._set_named(this text, subject text, versions integer[], is_named boolean)
    RETURNS void LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    INSERT INTO acemq.deploy_schema (subject, deploy, version, is_named)
    SELECT $2, this, unnest(versions), $4
    ON CONFLICT ON CONSTRAINT deploy_schema_pkey DO UPDATE SET is_named = excluded.is_named;

    UPDATE acemq.deploy_schema d SET still_taken = '{}'
    WHERE d.subject = $2 AND d.deploy = this AND still_taken IS DISTINCT FROM '{}';
$$;
COMMENT ON FUNCTION acemq._set_named IS 'internal: records that a file has gained or lost versions of a subject';

CREATE OR REPLACE FUNCTION acemq._take_schemas(this text) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._set_named(this, subject COLLATE "default", array_agg(version), true)
    FROM (SELECT subject COLLATE "C", version FROM acemq._named_schemas(this)
          EXCEPT SELECT subject, version FROM acemq.deploy_schema WHERE deploy = this AND is_named) added
    GROUP BY subject
$$;
COMMENT ON FUNCTION acemq._take_schemas IS 'internal: records the JSON versions that the open deploy has registered';

-- A renamed deploy will not run again to omit them.  The subjects that it has omitted stay omitted.
CREATE OR REPLACE FUNCTION acemq._inherit_schemas(this text, former text) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    UPDATE acemq.deploy_schema SET is_named = false
    WHERE deploy = former AND is_named
      AND subject IN (SELECT subject COLLATE "C" FROM acemq._named_schemas(this));

    UPDATE acemq.deploy_schema d SET deploy = this
    WHERE deploy = former
      AND NOT EXISTS (SELECT FROM acemq.deploy_schema n
                      WHERE (n.subject, n.deploy) = (d.subject, former) AND n.is_named
                         OR (n.subject, n.deploy, n.version) = (d.subject, this, d.version));
$$;
COMMENT ON FUNCTION acemq._inherit_schemas IS
    'internal: takes the subjects of the open deploy away from its former name';

-- ---- versions that a file omits ----

-- An omitted version is only a row of the result, so that its rollback passes.
--
-- Generated schemas change no line of the definitions file, so two releases may have the same version.
-- A repetition may therefore come from an old instance, and withdraws nothing.
CREATE OR REPLACE FUNCTION acemq._omit_schemas(this text)
    RETURNS TABLE (action text, kind text, name text, detail text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    repeated constant bigint := (SELECT version FROM acemq.deploy_version v
                                 WHERE v.name = this AND kept_sagas IS NOT NULL);
    omitted record;
    withdrawn text[] := '{}'::text[];
BEGIN
    kind := 'schema';
    FOR omitted IN
        SELECT subject, versions, highest, newest
        FROM (SELECT subject, array_agg(version) AS versions, max(version) AS highest
              FROM (SELECT subject, version FROM acemq.deploy_schema WHERE deploy = this AND is_named
                    EXCEPT SELECT subject COLLATE "C", version FROM acemq._named_schemas(this)) o
              GROUP BY subject) o
        LEFT JOIN (SELECT subject COLLATE "C", max(version) AS newest
                   FROM acemq._named_schemas(this) GROUP BY 1) n USING (subject)
        ORDER BY subject
    LOOP
        name := omitted.subject;
        IF repeated IS NOT NULL THEN
            action := 'kept';
            detail := format('the deploy omits schema version %s, but its own version is still %s; '
                             'raise the deploy''s version to remove the schema', omitted.highest, repeated);
            RETURN NEXT;
            CONTINUE;
        END IF;

        PERFORM acemq._set_named(this, name, omitted.versions, false);
        CONTINUE WHEN omitted.newest > omitted.highest;

        IF omitted.newest IS NULL THEN
            withdrawn := withdrawn || name;
            action := CASE WHEN acemq._schema_is_checked(name) THEN 'kept' ELSE 'removed' END;
            detail := acemq._omitted_subject_note(this, name);
        ELSE
            action := 'changed';
            detail := format(
                'version from %s to %s; in this deploy''s consumers, newer messages%s wait for a release',
                omitted.highest, omitted.newest,
                CASE WHEN acemq._level_is_forward(acemq._schema_level(name))
                     THEN format(' that version %s does not accept', omitted.newest) END);
        END IF;
        RETURN NEXT;
    END LOOP;
    PERFORM acemq._warn_of_omitted_schemas(this, withdrawn);
END
$$;
COMMENT ON FUNCTION acemq._omit_schemas IS
    'internal: withdraws the JSON versions that the open deploy no longer registers, and lists the effects';

CREATE OR REPLACE FUNCTION acemq._omitted_subject_note(this text, subject text) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT concat(
        CASE WHEN other IS NULL THEN 'its payloads are no longer checked'
             WHEN other = '' THEN 'a migration has registered it too'
             ELSE format('deploy "%s" registers it too', other) END,
        CASE WHEN NOT EXISTS (SELECT FROM acemq.consumer WHERE deploy = this) THEN NULL
             WHEN migrated > 0 THEN format('; this deploy''s consumers have no schema above version %s', migrated)
             ELSE '; in this deploy''s consumers, its messages wait for a release' END)
    FROM (SELECT max(deploy), max(version) FILTER (WHERE deploy = '')
          FROM acemq.deploy_schema d WHERE d.subject = $2 AND is_named) AS named (other, migrated)
$$;
COMMENT ON FUNCTION acemq._omitted_subject_note IS
    'internal: what it means that a file omits a whole subject, for the result of a deploy';

-- ---- ending the check on purpose ----

CREATE OR REPLACE FUNCTION acemq._forget_subject(deploy text, subject text) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    WITH forgotten AS (
        DELETE FROM acemq.deploy_schema d WHERE d.subject = $2 AND d.deploy = $1 RETURNING version)
    INSERT INTO acemq.deploy_schema (subject, deploy, version, is_named, still_taken)
    SELECT $2, '', version, false, '{}' FROM forgotten ON CONFLICT DO NOTHING
$$;
COMMENT ON FUNCTION acemq._forget_subject IS
    'internal: lets the consumers of a deploy take a subject as if it had never registered that';

-- In a deploy it speaks only for that one, because the line may stay in the file while another deploy
-- is rolled back.  Otherwise it speaks for all that omit the subject.
CREATE OR REPLACE FUNCTION acemq.schema_stop_check(subject text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    this constant text := (acemq._open_deploy()).name;
BEGIN
    PERFORM acemq._require_text('subject', subject, 255);
    PERFORM acemq._schema_lock();
    PERFORM acemq._forget_subject(d.deploy COLLATE "default", $1 COLLATE "default")
    FROM acemq.deploy_schema d WHERE d.subject = $1 COLLATE "C" AND d.deploy <> ''
    GROUP BY d.deploy HAVING coalesce(d.deploy = this COLLATE "C", NOT bool_or(d.is_named));
    IF NOT FOUND THEN
        RETURN false;
    END IF;

    -- The consumers of another deploy may rely on the versions of the migrations.
    IF NOT EXISTS (SELECT FROM acemq.deploy_schema d WHERE d.subject = $1 COLLATE "C" AND d.deploy <> '') THEN
        UPDATE acemq.deploy_schema d SET is_named = false WHERE d.subject = $1 COLLATE "C" AND d.is_named;
    END IF;
    RETURN true;
END
$$;
COMMENT ON FUNCTION acemq.schema_stop_check IS
    'declares that a deploy omits the schemas of a subject on purpose, so that its consumers pass those '
    'messages to their handlers. Returns false if that changes nothing';
