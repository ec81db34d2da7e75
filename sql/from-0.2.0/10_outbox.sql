-- A consumer's copies that the broker has refused.
CREATE INDEX outbox_stuck ON acemq.outbox (created_at)
    WHERE properties IS NOT NULL AND mandatory IS NOT TRUE AND last_error IS NOT NULL
      AND retired_at IS NULL AND published_at IS NULL;
