ALTER TABLE acemq.state_view ADD refresh_error text;
COMMENT ON COLUMN acemq.state_view.refresh_error IS
    'why the relay could not begin a refresh at its last look; null if nothing failed';
