-- _consume_open() loses the column `snapshot`.
DROP FUNCTION IF EXISTS acemq._consume_open;
