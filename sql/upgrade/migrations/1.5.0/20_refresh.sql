ALTER TABLE acemq.state_view ADD fingerprint text COLLATE "C", ADD refreshed_at timestamptz;
COMMENT ON COLUMN acemq.state_view.fingerprint IS
    'of the view and what is behind it, as state_define() last saw them; null if unknown';
COMMENT ON COLUMN acemq.state_view.refreshed_at IS 'when state_define() last began a refresh';

DROP FUNCTION IF EXISTS acemq._state_find, acemq._state_store;
