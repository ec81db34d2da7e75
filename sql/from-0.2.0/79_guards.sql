DROP TRIGGER guard ON acemq.consumer;
DROP TRIGGER guard ON acemq.saga;
