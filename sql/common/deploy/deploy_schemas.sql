-- The JSON schemas that deploys name.
--
-- A registration is permanent, so a rollback cannot undo it.  acemq.deploy_schema records instead which
-- versions each deploy names now.  Its consumers do not know the higher ones (consumer_schemas.sql), and
-- a subject that all deploys have stopped naming is no longer checked, unless it was before they named
-- it.  deploy_guards.sql has what then still protects their consumers.
--
-- Until the deploy ends, a named version is a row of acemq.deploy_item: see _schema_enforce().

CREATE OR REPLACE FUNCTION acemq._named_schemas(this text) RETURNS TABLE (subject text, version integer)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT name::jsonb ->> 0, (name::jsonb ->> 1)::integer
    FROM acemq.deploy_item WHERE deploy = this AND kind = 'schema' AND is_named
$$;
COMMENT ON FUNCTION acemq._named_schemas IS 'internal: the JSON versions that the open deploy has named';

-- Only the first item of a subject can show that there was no check, since registering it begins one.
CREATE OR REPLACE FUNCTION acemq._schema_before(this text, item text) RETURNS jsonb
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    named constant text := item::jsonb ->> 0;
BEGIN
    RETURN jsonb_build_object(
        'is_first', NOT EXISTS (SELECT FROM acemq.deploy_schema WHERE subject = named AND deploy = this),
        'checked_up_to', CASE
            WHEN NOT EXISTS (SELECT FROM acemq.deploy_schema WHERE subject = named AND is_named)
                 AND acemq._schema_is_checked(named)
            THEN (SELECT max(version) FROM acemq.schema_validator WHERE subject = named) ELSE 0 END);
END
$$;
COMMENT ON FUNCTION acemq._schema_before IS
    'internal: the state of a subject just before the open deploy registers one of its versions';

-- The lock waits for a deploy that is switching one of these subjects off, which is then undone.
CREATE OR REPLACE FUNCTION acemq._take_schemas(this text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    named record;
BEGIN
    FOR named IN
        SELECT * FROM (
            SELECT name::jsonb ->> 0, (name::jsonb ->> 1)::integer,
                   min((before ->> 'checked_up_to')::integer) OVER (PARTITION BY name::jsonb ->> 0)
            FROM acemq.deploy_item WHERE deploy = this AND kind = 'schema' AND is_named
        ) AS n (subject, version, checked_up_to)
        WHERE NOT EXISTS (SELECT FROM acemq.deploy_schema d WHERE d.deploy = this AND d.is_named
                          AND d.subject = n.subject AND d.version = n.version)
    LOOP
        PERFORM acemq._schema_lock();
        INSERT INTO acemq.deploy_schema AS d
        VALUES (named.subject, this, named.version, true, nullif(named.checked_up_to, 0))
        ON CONFLICT ON CONSTRAINT deploy_schema_pkey
        DO UPDATE SET is_named = true, checked_up_to = least(d.checked_up_to, excluded.checked_up_to);
        PERFORM acemq._schema_restore_checks(named.subject COLLATE "default")
        WHERE NOT acemq._schema_is_checked(named.subject COLLATE "default");
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._take_schemas IS 'internal: records the JSON versions that the open deploy has named';

-- A renamed deploy will not run again to omit them.  The versions that it has dropped stay dropped.
CREATE OR REPLACE FUNCTION acemq._inherit_schemas(this text, former text) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    INSERT INTO acemq.deploy_schema
    SELECT subject, this, version, false, checked_up_to FROM acemq.deploy_schema
    WHERE deploy = former AND subject IN (SELECT subject COLLATE "C" FROM acemq._named_schemas(this))
    ON CONFLICT DO NOTHING;

    UPDATE acemq.deploy_schema SET is_named = false
    WHERE deploy = former AND is_named
      AND subject IN (SELECT subject COLLATE "C" FROM acemq._named_schemas(this))
$$;
COMMENT ON FUNCTION acemq._inherit_schemas IS
    'internal: takes the subjects of the open deploy away from its former name';

-- The validators stay without refusing anything if a guard needs the hosts to know the subject, or
-- if instances that still send a breaking version need its header acemq-oldest-reader.
CREATE OR REPLACE FUNCTION acemq._omit_subject(this text, subject text, OUT action text, OUT detail text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    guards constant record := acemq._activate_guards(this, subject);
    other text;
    was_checked boolean;
BEGIN
    SELECT min(deploy) FILTER (WHERE is_named), count(checked_up_to) > 0 INTO other, was_checked
    FROM acemq.deploy_schema d WHERE d.subject = $2;
    IF other IS NOT NULL THEN
        action := 'kept';
        detail := format('deploy "%s" names it too', other);
    ELSIF was_checked THEN
        action := 'kept';
        detail := 'it was checked before a deploy named it';
    ELSE
        IF EXISTS (SELECT FROM acemq.schema_guard g WHERE g.subject = $2 AND g.is_active)
           OR EXISTS (SELECT FROM acemq.validator_detail v
                      WHERE v.subject = $2 AND v.oldest_reader IS NOT NULL) THEN
            PERFORM acemq._schema_suspend_checks(subject);
        ELSE
            PERFORM acemq._schema_stop_checks(subject);
        END IF;
        action := 'removed';
        detail := 'its payloads are no longer checked, but its versions stay in the registry';
    END IF;

    IF guards.note IS NOT NULL THEN
        action := CASE WHEN guards.is_by_route THEN action ELSE 'changed' END;
        detail := format('%s; %s', detail, guards.note);
    ELSIF was_checked AND other IS NULL THEN
        detail := format('%s; to end that, run %s', detail, acemq._stop_check_statement(subject));
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._omit_subject IS
    'internal: decides what is still checked of a subject that a deploy no longer names at all';

-- These are rows of the result and no warnings, because a warning would fail the rollback.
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
            detail := format('the file lacks version %s, but the deploy''s version is still %s; '
                             'raise that to remove it', omitted.highest, repeated);
            RETURN NEXT;
            CONTINUE;
        END IF;

        PERFORM acemq._schema_lock();
        UPDATE acemq.deploy_schema SET is_named = false
        WHERE subject = omitted.subject AND deploy = this AND version = ANY (omitted.versions);
        CONTINUE WHEN omitted.newest > omitted.highest;

        IF omitted.newest IS NULL THEN
            SELECT * INTO action, detail FROM acemq._omit_subject(this, name);
        ELSE
            action := 'changed';
            detail := format(
                'version from %s to %s; newer messages%s become dead letters for this deploy''s '
                'consumers, or stop an ordered one', omitted.highest, omitted.newest,
                CASE WHEN acemq._level_is_forward(acemq._schema_level(name))
                     THEN format(' that version %s cannot read', omitted.newest) END);
        END IF;
        RETURN NEXT;
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._omit_schemas IS
    'internal: withdraws the JSON versions that the open deploy no longer names, and lists the effects';
