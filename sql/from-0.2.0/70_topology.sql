DROP FUNCTION acemq._declare_binding(text, text, text, jsonb, boolean);
