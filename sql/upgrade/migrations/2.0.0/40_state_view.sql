ALTER TABLE acemq.state_view ADD replaced text[] COLLATE "C";
COMMENT ON COLUMN acemq.state_view.replaced IS
    'the sources that this definition had before, whose rows a refresh may delete';
COMMENT ON COLUMN acemq.state_view.fingerprint IS
    'of the view and what is behind it, when its copies last needed no further refresh';
COMMENT ON COLUMN acemq.state_view.refreshed_at IS 'when a new fingerprint last began a refresh';

-- Their parameters get other names.
DROP FUNCTION IF EXISTS acemq._state_store, acemq._state_heal;
