COMMENT ON COLUMN acemq.idempotency.claimed_by IS
    'the owner of the claim. Once confirmed it is null, or for a consumer''s key "type:" and the '
    'type of its message';
