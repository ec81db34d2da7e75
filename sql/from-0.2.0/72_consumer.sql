ALTER TABLE acemq.consumer ADD takes_body boolean NOT NULL DEFAULT false;
