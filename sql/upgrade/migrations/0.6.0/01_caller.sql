-- Their first argument is now of type acemq._caller.
DROP FUNCTION IF EXISTS acemq._consumer_define, acemq._consumer_create, acemq._consumer_alter, acemq._consumer_pause,
    acemq._consumer_resume, acemq._consumer_drop, acemq._consumer_seek, acemq._saga_define, acemq._saga_drop;

-- It is now called _without_stand_ins.
DROP FUNCTION IF EXISTS acemq._as_meant;
