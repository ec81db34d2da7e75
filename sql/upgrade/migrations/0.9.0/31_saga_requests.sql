-- A compensation whose request has had no answer is repeated under the same id.

ALTER TABLE acemq.saga_run ADD unanswered jsonb, ADD last_request integer;
COMMENT ON COLUMN acemq.saga_run.unanswered IS
    'by step, the request numbers of the remote compensations that may have happened without a reply';
COMMENT ON COLUMN acemq.saga_run.last_request IS
    'the highest of the earlier request numbers; null until saga_retry(), which can go back to one';
