DROP FUNCTION acemq._changes_view;

SELECT acemq._state_note_fingerprints();

-- Close the new objects, then grant them to the roles that hold their privilege set.
CREATE FUNCTION acemq._extension_updated(old_objects text[]) RETURNS void
    LANGUAGE c STRICT
    AS 'MODULE_PATHNAME', 'acemq_extension_updated';
SELECT acemq._extension_updated(array_agg(object)) FROM acemq._before_update;
DROP FUNCTION acemq._extension_updated;
DROP TABLE acemq._before_update;
