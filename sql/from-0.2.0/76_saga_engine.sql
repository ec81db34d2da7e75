DROP FUNCTION acemq._saga_set_timeout, acemq._saga_order_call, acemq._saga_advance, acemq._saga_succeeded,
    acemq._saga_begin_step, acemq._saga_message_failed;
