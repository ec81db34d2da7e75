-- These get other arguments.
DROP FUNCTION IF EXISTS acemq._choose_messages, acemq._note_progress;
