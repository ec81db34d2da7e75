-- Internal functions that earlier releases had.
DROP FUNCTION IF EXISTS acemq._access_check_arguments;
