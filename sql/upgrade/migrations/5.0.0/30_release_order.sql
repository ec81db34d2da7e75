DROP INDEX acemq.dead_letter_awaits;

-- With the id, a release can continue behind the rows that an old snapshot keeps in the index.
CREATE INDEX dead_letter_awaits ON acemq.dead_letter (consumer_id, awaits, id) WHERE awaits IS NOT NULL;
