-- The doctor finds a responder's faults without reading its refused requests, of which there may be millions.
-- The errors are those of acemq._is_refusal().

CREATE INDEX dead_letter_unrefused ON acemq.dead_letter ((
    CASE WHEN (kind = 'dead_lettered' AND pg_catalog.left(error_code, 2)
                   NOT IN ('0A', '3F', '40', '42', '53', '55', '57', '58', 'XX')
               AND error_code <> '23502') IS NOT TRUE
         THEN consumer END));
