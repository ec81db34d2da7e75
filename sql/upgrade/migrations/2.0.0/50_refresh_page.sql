-- Its result has changed.
DROP FUNCTION IF EXISTS acemq._state_refresh_page(acemq._state_target, jsonb, boolean);
