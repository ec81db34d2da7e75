-- The option batch_size for a handler of single messages.  It has a column of its own, because an
-- older acemq-relay passes an array whenever the column batch_size is set.  That program ignores
-- this column, and gives each call a transaction as before.

ALTER TABLE acemq.consumer ADD shared_calls integer;
COMMENT ON COLUMN acemq.consumer.shared_calls IS
    'the option batch_size of a handler of single messages: the most calls in one transaction';
