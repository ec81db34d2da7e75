ALTER TABLE acemq.saga_run ADD sent_at timestamptz NOT NULL DEFAULT now();
