-- Encrypted bodies.  See docs/outbox/encryption.md.

CREATE OR REPLACE FUNCTION acemq.encrypt(ring text, plaintext bytea) RETURNS bytea
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_encrypt';
COMMENT ON FUNCTION acemq.encrypt(text, bytea) IS
    'encrypts a body with the current key of a ring in acemq.key_file, as the AceMQ libraries do';

CREATE OR REPLACE FUNCTION acemq.decrypt(frame bytea) RETURNS bytea
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_decrypt';
COMMENT ON FUNCTION acemq.decrypt(bytea) IS 'decrypts a body with any key that the caller may use, or raises AQ010';
