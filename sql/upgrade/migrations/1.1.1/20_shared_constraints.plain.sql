-- _consume_constraints() has taken its place.
DROP FUNCTION IF EXISTS acemq._consume_immediate_constraints();
