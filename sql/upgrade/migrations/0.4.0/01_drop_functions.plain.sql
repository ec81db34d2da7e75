-- Internal functions that earlier releases had.
DROP FUNCTION IF EXISTS acemq._access_check_arguments, acemq._mark, acemq._headers_problem;
