-- sql/common/consumer/consumer_options.sql explains this column.

ALTER TABLE acemq.consumer ADD COLUMN given_options text[] COLLATE "C";

COMMENT ON COLUMN acemq.consumer.given_options IS
    'the names of the options that the user gave, except run_as; null if it was last defined before 4.0.0';
