DROP FUNCTION IF EXISTS acemq._idempotency_owner(text, text);
