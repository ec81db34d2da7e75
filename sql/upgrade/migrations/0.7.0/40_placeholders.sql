-- Their last argument loses its default, which would make a call ambiguous beside the placeholder without it.
DROP FUNCTION IF EXISTS acemq._declare_binding, acemq._saga_advance, acemq._saga_succeeded;
