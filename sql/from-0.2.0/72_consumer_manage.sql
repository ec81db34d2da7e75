DROP FUNCTION acemq._consumer_create, acemq._consumer_alter;
