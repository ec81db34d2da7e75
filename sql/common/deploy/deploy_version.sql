-- Versions of a deploy, which keep an old instance that restarts from rolling the definitions back.
-- Only the transaction that has _deploy_lock() writes a version.

CREATE OR REPLACE FUNCTION acemq.deploy_try_begin(name text, version bigint) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
#variable_conflict use_variable
DECLARE
    stored acemq.deploy_version;
BEGIN
    PERFORM acemq._check_broker_name('name', name), acemq._require('version', version);
    -- An instance that is already known to be old takes no lock, so it neither waits nor gets 40001.
    SELECT * INTO stored FROM acemq.deploy_version v WHERE v.name = name COLLATE "C" AND v.version > version;
    IF NOT FOUND THEN
        PERFORM acemq._deploy_lock();
        INSERT INTO acemq.deploy VALUES (name, NULL, now(), false)
        ON CONFLICT ON CONSTRAINT deploy_pkey DO UPDATE SET is_ending = false WHERE false; -- fails if the snapshot is old
        SELECT * INTO stored FROM acemq.deploy_version v WHERE v.name = name COLLATE "C";
    END IF;
    IF stored.version > version THEN
        -- Not _warn(), because the old instance must start under acemq.deploy_strict too.
        RAISE WARNING 'version % of deploy "%" is skipped, because version % has run',
            version, name, stored.version
            USING HINT = 'To roll back, deploy the earlier definitions under a higher version.  If the '
                         'stored version is a mistake, run the file once with acemq.deploy_begin().';
        RETURN false;
    END IF;
    PERFORM acemq.deploy_begin(name);
    INSERT INTO acemq.deploy_version
    VALUES (name, version, CASE WHEN stored.version = version THEN stored.kept_sagas END);
    RETURN true;
END
$$;
COMMENT ON FUNCTION acemq.deploy_try_begin IS
    'begins a deploy like deploy_begin(), stores its version and returns true. If that name has a '
    'higher version, it only warns and returns false';

-- A saga with unfinished runs is removed by a later run of the same file, which is no mistake.
CREATE OR REPLACE FUNCTION acemq._end_version(deploy text, removed acemq.deploy_item[], kept jsonb)
    RETURNS void LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._warn(
        format('deploy "%s" removes %s, but its version is still %s', v.name,
               string_agg(format('%s "%s"', r.kind, r.name), ', '), v.version),
        'Raise the version with each change of the file, or an older instance can undo that change.')
    FROM acemq.deploy_version v,
         (SELECT kind, name FROM unnest(removed) UNION ALL SELECT 'saga', jsonb_object_keys(kept)) r
    WHERE v.name = $1 AND kept_sagas IS NOT NULL AND (r.kind <> 'saga' OR r.name <> ALL (kept_sagas))
    GROUP BY v.name, v.version;

    UPDATE acemq.deploy_version SET kept_sagas = ARRAY(SELECT jsonb_object_keys(kept)) WHERE name = $1;
$$;
COMMENT ON FUNCTION acemq._end_version IS
    'internal: notes that the version of a deploy has run, and warns if a repetition removes something';
