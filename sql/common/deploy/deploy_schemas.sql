-- The JSON schemas that deploys name.
--
-- A registration is permanent, so a rollback cannot undo it.  acemq.deploy_schema records instead which
-- versions each deploy names now.  Its consumers do not know the higher ones (consumer_schemas.sql), and
-- a subject that all deploys have stopped naming is no longer checked.
--
-- Until the deploy ends, a named version is a row of acemq.deploy_item: see _schema_enforce().

CREATE OR REPLACE FUNCTION acemq._named_schemas(this text) RETURNS TABLE (subject text, version integer)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT name::jsonb ->> 0, (name::jsonb ->> 1)::integer
    FROM acemq.deploy_item WHERE deploy = this AND kind = 'schema' AND is_named
$$;
COMMENT ON FUNCTION acemq._named_schemas IS 'internal: the JSON versions that the open deploy has named';

-- The lock waits for a deploy that is switching one of these subjects off, which is then undone.
CREATE OR REPLACE FUNCTION acemq._take_schemas(this text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    named record;
BEGIN
    FOR named IN
        SELECT subject COLLATE "C", version FROM acemq._named_schemas(this)
        EXCEPT SELECT subject, version FROM acemq.deploy_schema WHERE deploy = this AND is_named
    LOOP
        PERFORM acemq._schema_lock();
        INSERT INTO acemq.deploy_schema VALUES (named.subject, this, named.version, true)
        ON CONFLICT ON CONSTRAINT deploy_schema_pkey DO UPDATE SET is_named = true;
        PERFORM acemq._schema_restore_checks(named.subject COLLATE "default")
        WHERE NOT EXISTS (SELECT FROM acemq.schema_validator WHERE subject = named.subject);
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._take_schemas IS 'internal: records the JSON versions that the open deploy has named';

-- A renamed deploy will not run again to omit them.
CREATE OR REPLACE FUNCTION acemq._inherit_schemas(this text, former text) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    UPDATE acemq.deploy_schema SET is_named = false
    WHERE deploy = former AND is_named
      AND subject IN (SELECT subject COLLATE "C" FROM acemq._named_schemas(this))
$$;
COMMENT ON FUNCTION acemq._inherit_schemas IS
    'internal: takes the subjects of the open deploy away from its former name';

-- These are rows of the result and no warnings, because a warning would fail the rollback.
CREATE OR REPLACE FUNCTION acemq._omit_schemas(this text)
    RETURNS TABLE (action text, kind text, name text, detail text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    omitted record;
    newest integer;
    other text;
BEGIN
    FOR omitted IN
        SELECT subject, array_agg(version) AS versions, max(version) AS highest
        FROM (SELECT subject, version FROM acemq.deploy_schema WHERE deploy = this AND is_named
              EXCEPT SELECT subject COLLATE "C", version FROM acemq._named_schemas(this)) o
        GROUP BY subject ORDER BY subject
    LOOP
        PERFORM acemq._schema_lock();
        UPDATE acemq.deploy_schema SET is_named = false
        WHERE subject = omitted.subject AND deploy = this AND version = ANY (omitted.versions);
        SELECT max(version) FILTER (WHERE deploy = this), min(deploy) INTO newest, other
        FROM acemq.deploy_schema WHERE subject = omitted.subject AND is_named;
        CONTINUE WHEN newest > omitted.highest;

        kind := 'schema';
        name := omitted.subject;
        IF newest IS NOT NULL THEN
            action := 'changed';
            detail := format(
                'version from %s to %s; newer messages%s become dead letters for this deploy''s '
                'consumers, or stop an ordered one', omitted.highest, newest,
                CASE WHEN acemq._level_is_forward(acemq._schema_level(name))
                     THEN format(' that version %s cannot read', newest) END);
        ELSIF other IS NOT NULL THEN
            action := 'kept';
            detail := format('deploy "%s" names it too', other);
        ELSE
            PERFORM acemq._schema_stop_checks(name);
            action := 'removed';
            detail := 'its messages are no longer checked, but its versions stay in the registry';
        END IF;
        RETURN NEXT;
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._omit_schemas IS
    'internal: withdraws the JSON versions that the open deploy no longer names, and lists the effects';
