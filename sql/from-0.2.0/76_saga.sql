ALTER TABLE acemq.saga_run ADD sent_at timestamptz NOT NULL DEFAULT now(), ADD uncallable_since timestamptz;
