-- Their arguments have new names, which CREATE OR REPLACE cannot give them.
DROP FUNCTION IF EXISTS acemq._json_all_of(jsonb, jsonb), acemq._json_meet(jsonb, jsonb),
    acemq._json_both(jsonb, jsonb), acemq._json_cases(jsonb, jsonb, text[]),
    acemq._json_sent(jsonb, text), acemq._json_distance(jsonb, jsonb[], jsonb),
    acemq._json_keeps_to(jsonb, jsonb, text), acemq._json_members(jsonb, jsonb),
    acemq._json_gaps(jsonb, jsonb, jsonb, jsonb),
    acemq._json_union_gaps(jsonb, text, jsonb, jsonb, jsonb);
