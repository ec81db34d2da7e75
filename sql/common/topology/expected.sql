-- Noticing that one object is gone, before a declaration restores it and so hides the loss.
--
-- _declaration_requests() puts a request with a method such as 'expect queue' before that
-- declaration.  If the broker lacks the object, the relay calls _record_missing() before it goes on.

-- If the broker has had the queue of a published view, keys may be lost.  The revision of the
-- queue's declaration is part of the view's fingerprint, so a refresh follows.
CREATE OR REPLACE FUNCTION acemq._record_missing(missing text) RETURNS void LANGUAGE sql AS $$
    UPDATE acemq.declaration d SET revision = DEFAULT
    WHERE kind = 'queue' AND name = missing AND EXISTS (
        SELECT FROM acemq.declaration_result r WHERE r.revision = d.revision AND (
            error IS NULL OR error LIKE '%inequivalent arg%'
            OR starts_with(error, acemq._error_text('holds_messages'))));
$$;
COMMENT ON FUNCTION acemq._record_missing IS 'internal: notes that the broker lacks what a request has expected';
