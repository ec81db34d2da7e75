-- The formats of JSON Schema that the registry knows.
--
-- A format must never refuse what a mainstream serializer writes for that type, so these take more
-- than the RFCs do.  One that `is_loose` takes so much that it cannot tell two branches of "oneOf"
-- apart.  One without a regular expression is an annotation.
CREATE OR REPLACE FUNCTION acemq._json_formats() RETURNS jsonb LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    -- 2026, and +12026 from Java and JavaScript
    year constant text := '[+-]{0,1}[0-9]{4,9}';
    -- 2028 and 2000, but not 1900
    leap_year constant text :=
        '[+-]{0,1}[0-9]{2,7}(0[48]|[2468][048]|[13579][26])|([02468][048]|[13579][26])00';
    -- 03-31, but not 04-31 or 02-29
    month_and_day constant text := '(0[1-9]|1[0-2])-(0[1-9]|1[0-9]|2[0-8])'
                                   '|(0[13-9]|1[0-2])-(29|30)|(0[13578]|1[02])-31';
    day constant text := format('(%s-(%s)|(%s)-02-29)', year, month_and_day, leap_year);
    -- 12:30:59.5, and 12:30 from Java
    clock constant text := '(([01][0-9]|2[0-3])[:][0-5][0-9]([:]([0-5][0-9]|60)([.][0-9]+){0,1}){0,1}'
                           '|24:00:00)';
    -- Z, +01:00, +0100 and +01; +00:53:28 from PostgreSQL; " UTC" from Ruby; none from Pydantic
    zone constant text := '([Zz]| UTC| {0,1}[+-][0-2][0-9]([:]{0,1}[0-5][0-9]){0,2}){0,1}';
    -- [Europe/Berlin] from Java, and " BC" from PostgreSQL
    suffix constant text := '([[].+]| BC){0,1}';
    -- T12:30:00Z, and the same after a space from Python
    time_of_day constant text := '[Tt ]' || clock || zone;
    -- PostgreSQL writes this for an open end.
    infinity constant text := '-{0,1}infinity';
    -- 0 to 255
    octet constant text := '(25[0-5]|(2[0-4]|1[0-9]|[1-9]){0,1}[0-9])';
    ipv4 constant text := format('(%s[.]){3}%1$s', octet);
    -- db8
    hex constant text := '[0-9A-Fa-f]{1,4}';
    -- 2001:db8:0:0:0:0:0:1 and 0:0:0:0:0:ffff:10.0.0.1
    full_ipv6 constant text := format('(%1$s[:]){6}(%1$s[:]%1$s|%2$s)', hex, ipv4);
    -- 2001:db8::1, whose groups are not counted
    short_ipv6 constant text :=
        format('(%1$s([:]%1$s)*){0,1}::((%1$s[:])*(%1$s|%2$s)){0,1}', hex, ipv4);
BEGIN
    RETURN (
        SELECT jsonb_object_agg(name, jsonb_build_object(
                   'regex', '^(' || regex || ')$', 'is_loose', is_loose))
        FROM (VALUES
            ('date-time', false, day || time_of_day || suffix || '|' || infinity),
            -- .NET writes a time too, for a DateTime that is declared to be a date.
            ('date',      true,  format('%s(%s){0,1}%s|%s', day, time_of_day, suffix, infinity)),
            ('time',      false, clock || zone),
            -- 0b9f6c1e-6f0a-4c57-9d55-3c1f1f0f5a11, of any version
            ('uuid',      false, '[0-9A-Fa-f]{8}(-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12}'),
            ('ipv4',      false, ipv4),
            -- A zone may follow, as in fe80::1%eth0.
            ('ipv6',      false, format('(%s|%s)(%%.+){0,1}', full_ipv6, short_ipv6)),
            -- ann@example.com, and "Ann Lee <ann@localhost> " from .NET
            ('email',     true,  '.+@.+'),
            -- .NET writes a relative Uri as it was given, such as "img/a b.png".
            ('uri',       true,  '.+'),
            ('duration', true, NULL), ('hostname', true, NULL), ('idn-hostname', true, NULL),
            ('idn-email', true, NULL), ('iri', true, NULL), ('iri-reference', true, NULL),
            ('uri-reference', true, NULL), ('uri-template', true, NULL), ('regex', true, NULL),
            ('json-pointer', true, NULL), ('relative-json-pointer', true, NULL)
        ) f (name, is_loose, regex));
END $$;
COMMENT ON FUNCTION acemq._json_formats IS 'internal: the formats of JSON Schema, by name';

-- The planner puts the whole table into this function's plan.
CREATE OR REPLACE FUNCTION acemq._json_format_fact(format text, fact text) RETURNS jsonb
    LANGUAGE plpgsql IMMUTABLE
AS $$
BEGIN
    RETURN nullif(acemq._json_formats() #> ARRAY[format, fact], 'null');
END $$;
COMMENT ON FUNCTION acemq._json_format_fact IS
    'internal: "regex" or "is_loose" of a format; null if it has none';
