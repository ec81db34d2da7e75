-- Tells the order that a consumer keeps by default from one that its user has asked for.  The warning
-- of a queue's delivery limit needs that too.  sql/common/consumer/consumer_options.sql sets the default.

CREATE OR REPLACE FUNCTION acemq._has_default_order(c acemq.consumer) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    RETURN (c.ordered_by IS NOT NULL AND 'ordered_by' <> ALL (c.given_options)) IS TRUE;
COMMENT ON FUNCTION acemq._has_default_order IS
    'internal: whether a consumer is ordered although its user has given no ordered_by';

CREATE OR REPLACE FUNCTION acemq._default_order_hint(is_default boolean) RETURNS text
    LANGUAGE sql IMMUTABLE
    RETURN CASE WHEN is_default
                THEN '  If the order of the senders'' keys does not matter, use the option "ordered_by": "none".'
                ELSE '' END;
COMMENT ON FUNCTION acemq._default_order_hint IS
    'internal: the end of the hint of a warning that only the default order may have caused';
