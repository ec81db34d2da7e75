-- Pausing and resuming the relay.

-- acemq.relay_pause, acemq.relay_resume: stop and start relaying here.
--
-- Takes effect when the transaction commits, and survives a restart.  What is on its
-- way to the broker when relaying is paused is still confirmed.  Resuming
-- also says that this database may send messages if it is a copy of another one; a
-- NOTICE says so if the worker does not relay all the same, because acemq.relay is off.
CREATE OR REPLACE FUNCTION acemq.relay_pause() RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_relay_pause';
COMMENT ON FUNCTION acemq.relay_pause() IS
    'stops relaying in this database until relay_resume() is called, even across a restart';

CREATE OR REPLACE FUNCTION acemq.relay_resume() RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_relay_resume';
COMMENT ON FUNCTION acemq.relay_resume() IS
    'starts relaying in this database again, or allows a fenced copy to use the broker';
