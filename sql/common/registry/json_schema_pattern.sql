-- Translating a pattern of ECMAScript into one of PostgreSQL's regular expressions.
--
-- They look alike, but PostgreSQL's classes depend on the locale, some of its escapes mean something
-- else, and it counts only to 255.  So each token is read and written anew, and each class becomes a
-- set of code points.  What has no sure translation raises invalid_regular_expression.
--
-- The plain script must have no question mark.  That is chr(63), and \u003f in a regular expression.

CREATE OR REPLACE FUNCTION acemq._regex_refuse(what text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    RAISE invalid_regular_expression USING MESSAGE = format('it has %s', what);
END $$;
COMMENT ON FUNCTION acemq._regex_refuse IS 'internal: raises the error for a part of a pattern';

-- A backslash with all that belongs to it.
CREATE OR REPLACE FUNCTION acemq._regex_escape_syntax() RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT concat_ws('|',
        E'\\\\u[dD][89abAB]..\\\\u[dD][c-fC-F]..',  -- \ud83d\ude00
        E'\\\\[pPux][{][^}]*}',                     -- \p{L}, \u{1f600}
        E'\\\\u[0-9a-fA-F]{4}',                     -- \u00e9
        E'\\\\x[0-9a-fA-F]{2}',                     -- \xe9
        E'\\\\c[A-Za-z]',                           -- \cJ
        E'\\\\[pP][A-Z]',                           -- \pL
        E'\\\\[0-9]+',                              -- \0, \12
        E'\\\\.')                                   -- \d, \.
$$;
COMMENT ON FUNCTION acemq._regex_escape_syntax IS 'internal: matches one escape of a pattern';

-- Of several alternatives, PostgreSQL takes the longest.
CREATE OR REPLACE FUNCTION acemq._regex_tokens(pattern text) RETURNS SETOF text LANGUAGE sql IMMUTABLE AS $$
    SELECT (regexp_matches(pattern, '(' || concat_ws('|',
        acemq._regex_escape_syntax(),
        E'[[]([^]\\\\]|\\\\.)*]',                     -- a class, such as [^a-z\]]
        E'[(]\\u003f(<{0,1}[=!]|[:]|P{0,1}<\\w+>)',   -- the start of a lookaround or special group
        E'([*+\\u003f]|[{][0-9]+(,[0-9]*){0,1}})\\u003f{0,1}',  -- a quantifier, which may be lazy
        '[{],[0-9]+}',                                -- {,5}
        '.') || ')', 'g'))[1]
$$;
COMMENT ON FUNCTION acemq._regex_tokens IS 'internal: the tokens of a pattern';

-- Only in these encodings do PostgreSQL's regular expressions number all characters as Unicode does.
CREATE OR REPLACE FUNCTION acemq._regex_knows_unicode() RETURNS boolean LANGUAGE sql STABLE
AS $$ SELECT getdatabaseencoding() IN ('UTF8', 'LATIN1') $$;
COMMENT ON FUNCTION acemq._regex_knows_unicode IS 'internal: whether a pattern can name code points';

-- \p{Lu}, \p{Letter} or \pL.  The name of a group, such as L, begins those of its categories.
CREATE OR REPLACE FUNCTION acemq._regex_category(token text) RETURNS int4multirange LANGUAGE plpgsql AS $$
DECLARE
    long_names constant jsonb := jsonb '{
        "Letter": "L", "Cased_Letter": "LC", "Uppercase_Letter": "Lu", "Lowercase_Letter": "Ll",
        "Titlecase_Letter": "Lt", "Modifier_Letter": "Lm", "Other_Letter": "Lo",
        "Mark": "M", "Combining_Mark": "M", "Nonspacing_Mark": "Mn", "Spacing_Mark": "Mc",
        "Enclosing_Mark": "Me",
        "Number": "N", "Decimal_Number": "Nd", "digit": "Nd", "Letter_Number": "Nl",
        "Other_Number": "No",
        "Punctuation": "P", "punct": "P", "Connector_Punctuation": "Pc", "Dash_Punctuation": "Pd",
        "Open_Punctuation": "Ps", "Close_Punctuation": "Pe", "Initial_Punctuation": "Pi",
        "Final_Punctuation": "Pf", "Other_Punctuation": "Po",
        "Symbol": "S", "Math_Symbol": "Sm", "Currency_Symbol": "Sc", "Modifier_Symbol": "Sk",
        "Other_Symbol": "So",
        "Separator": "Z", "Space_Separator": "Zs", "Line_Separator": "Zl",
        "Paragraph_Separator": "Zp",
        "Other": "C", "Control": "Cc", "cntrl": "Cc", "Format": "Cf", "Surrogate": "Cs",
        "Private_Use": "Co", "Unassigned": "Cn"}';
    -- Without a prefix, as in \p{gc=Lu}.
    name constant text := regexp_replace(btrim(substr(token, 3), '{}'), '^(gc|General_Category)=', '');
    short_name constant text := coalesce(long_names ->> name, name);
    points int4multirange;
BEGIN
    SELECT range_agg(c.points) INTO points FROM acemq._unicode_categories() c
    WHERE short_name IN (c.category, left(c.category, 1))
       OR short_name = 'LC' AND c.category IN ('Lu', 'Ll', 'Lt');
    IF points IS NULL THEN
        PERFORM acemq._regex_refuse(token || ', which is not a general category');
    ELSIF NOT acemq._regex_knows_unicode() THEN
        PERFORM acemq._regex_refuse(token || ', which needs the encoding UTF8');
    END IF;
    RETURN points;
END $$;
COMMENT ON FUNCTION acemq._regex_category IS 'internal: the code points of a general category';

-- Null if the token stands for one character.
CREATE OR REPLACE FUNCTION acemq._regex_class_escape(token text) RETURNS int4multirange
    LANGUAGE plpgsql
AS $$
DECLARE
    letter constant text COLLATE "C" := CASE WHEN left(token, 1) = E'\\' THEN substr(token, 2, 1) END;
    points int4multirange;
BEGIN
    points := CASE lower(letter)
        WHEN 'd' THEN int4multirange '{[48,57]}'
        WHEN 'w' THEN int4multirange '{[48,57], [65,90], [95,95], [97,122]}'
        WHEN 's' THEN int4multirange '{[9,13], [32,32], [160,160], [5760,5760], [8192,8202],
                                       [8232,8233], [8239,8239], [8287,8287], [12288,12288],
                                       [65279,65279]}'
        WHEN 'p' THEN acemq._regex_category(token) END;
    -- A capital stands for all other characters.
    RETURN CASE letter WHEN lower(letter) THEN points ELSE int4multirange '{[1,1114111]}' - points END;
END $$;
COMMENT ON FUNCTION acemq._regex_class_escape IS 'internal: the code points of an escape for a class';

CREATE OR REPLACE FUNCTION acemq._regex_code_point(token text) RETURNS integer LANGUAGE plpgsql AS $$
DECLARE
    controls constant jsonb := jsonb '{"0": 0, "b": 8, "t": 9, "n": 10, "v": 11, "f": 12, "r": 13}';
    escaped constant text COLLATE "C" := substr(token, 2);
    digits text;
    point integer;
BEGIN
    IF escaped = '' OR escaped ~ '^[^A-Za-z0-9]$' THEN  -- a, \.
        IF octet_length(right(token, 1)) > 1 AND NOT acemq._regex_knows_unicode() THEN
            PERFORM acemq._regex_refuse('a class that needs the encoding UTF8');
        END IF;
        RETURN ascii(right(token, 1));
    ELSIF jsonb_exists(controls, escaped) THEN
        point := (controls -> escaped)::integer;
    ELSIF escaped ~ '^c.$' THEN  -- \cJ
        point := ascii(right(token, 1)) % 32;
    ELSIF escaped ~ '^[ux]([0-9a-fA-F]+|[{][0-9a-fA-F]{1,6}})$' THEN  -- \xe9, \u00e9, \u{1f600}
        digits := btrim(substr(escaped, 2), '{}');
        point := ('x' || lpad(digits, 8, '0'))::bit(32)::integer;
    ELSIF escaped ~* '^ud[89ab][0-9a-f]{2}.ud[c-f][0-9a-f]{2}$' THEN  -- \ud83d\ude00
        point := 65536 + 1024 * (('x' || substr(token, 3, 4))::bit(16)::integer % 1024)
                 + ('x' || substr(token, 9, 4))::bit(16)::integer % 1024;
    ELSE
        PERFORM acemq._regex_refuse('the escape ' || token);
    END IF;
    IF point BETWEEN 55296 AND 57343 OR point > 1114111 THEN
        PERFORM acemq._regex_refuse(token || ', which is not a whole character');
    ELSIF point > 127 AND NOT acemq._regex_knows_unicode() THEN
        PERFORM acemq._regex_refuse(token || ', which needs the encoding UTF8');
    END IF;
    -- In a payload, U+0001 stands in for U+0000.
    RETURN greatest(point, 1);
END $$;
COMMENT ON FUNCTION acemq._regex_code_point IS 'internal: the character that a token stands for';

-- A category has hundreds of ranges, so the characters themselves keep a path much shorter.
CREATE OR REPLACE FUNCTION acemq._regex_character(point integer) RETURNS text LANGUAGE sql STABLE AS $$
    SELECT CASE
        WHEN int4multirange '{[48,57], [65,90], [97,122]}' @> point THEN chr(point)
        WHEN point BETWEEN 33 AND 126 THEN E'\\' || chr(point)
        WHEN int4multirange '{[161,55295], [57344,1114111]}' @> point
             AND getdatabaseencoding() = 'UTF8' THEN chr(point)
        ELSE E'\\U' || lpad(to_hex(point), 8, '0') END
$$;
COMMENT ON FUNCTION acemq._regex_character IS 'internal: a code point as it is written in a class';

CREATE OR REPLACE FUNCTION acemq._regex_class_of(points int4multirange, is_negated boolean)
    RETURNS text LANGUAGE sql STABLE
AS $$
    SELECT CASE WHEN is_negated THEN '[^' ELSE '[' END
           || string_agg(acemq._regex_character(lower(r)) || CASE WHEN upper(r) > lower(r) + 1
                         THEN '-' || acemq._regex_character(upper(r) - 1) ELSE '' END, '') || ']'
    FROM unnest(points) r
$$;
COMMENT ON FUNCTION acemq._regex_class_of IS 'internal: a set of code points as a class';

-- A dash makes a range only between two single characters, so the last one in [a-z0-9-_] is itself.
CREATE OR REPLACE FUNCTION acemq._regex_class(token text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    is_negated constant boolean := starts_with(token, '[^');
    items constant text[] := ARRAY(
        SELECT (regexp_matches(substr(left(token, -1), 2 + is_negated::integer),
                               acemq._regex_escape_syntax() || '|.', 'g'))[1]);
    points int4multirange := int4multirange();
    class int4multirange;
    first integer;
    last integer;
    i integer := 1;
BEGIN
    IF token = '[^]' THEN
        RETURN '.';
    -- Other dialects read these differently: []a], POSIX's named classes, and [a-z-[aeiou]].
    ELSIF token = '[]' OR token ~ E'^.+([[][:].*[:]|[^\\\\]-[[][^]]+)]$' THEN
        PERFORM acemq._regex_refuse(format('the class %s, which is not ECMAScript', token));
    END IF;
    WHILE i <= cardinality(items) LOOP
        class := acemq._regex_class_escape(items[i]);
        IF class IS NULL THEN
            first := acemq._regex_code_point(items[i]);
            IF items[i + 1] = '-' AND i + 2 <= cardinality(items)
               AND acemq._regex_class_escape(items[i + 2]) IS NULL THEN
                i := i + 2;
            END IF;
            last := acemq._regex_code_point(items[i]);
            IF last < first THEN
                PERFORM acemq._regex_refuse('a range that is out of order');
            END IF;
            class := int4multirange(int4range(first, last, '[]'));
        ELSIF items[i + 1] = '-' THEN
            class := class + int4multirange(int4range(ascii('-'), ascii('-'), '[]'));
            i := i + 1;
        END IF;
        points := points + class;
        i := i + 1;
    END LOOP;
    RETURN acemq._regex_class_of(points, is_negated);
END $$;
COMMENT ON FUNCTION acemq._regex_class IS 'internal: translates a class in brackets';

CREATE OR REPLACE FUNCTION acemq._regex_escape(token text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    -- Lookarounds for a word character, and for none, behind and ahead.
    after_word constant text := '(' || chr(63) || '<=[0-9A-Z_a-z])';
    before_word constant text := '(' || chr(63) || '=[0-9A-Z_a-z])';
    after_other constant text := replace(after_word, '=', '!');
    before_other constant text := replace(before_word, '=', '!');
    class constant int4multirange := acemq._regex_class_escape(token);
BEGIN
    RETURN CASE
        WHEN class IS NOT NULL THEN acemq._regex_class_of(class, false)
        WHEN token = E'\\b' THEN format('(%s%s|%s%s)', after_word, before_other, after_other, before_word)
        WHEN token = E'\\B' THEN format('(%s%s|%s%s)', after_word, before_word, after_other, before_other)
        -- .NET, Python and Ruby have these anchors.
        WHEN token = E'\\A' THEN '^'
        WHEN token IN (E'\\Z', E'\\z') THEN '$'
        WHEN token ~ '^.[1-9k]' THEN acemq._regex_refuse('a back reference')  -- \1, \k<name>
        WHEN token = E'\\' THEN acemq._regex_refuse('a backslash at its end')
        ELSE acemq._regex_character(acemq._regex_code_point(token)) END;
END $$;
COMMENT ON FUNCTION acemq._regex_escape IS 'internal: translates an escape outside of a class';

-- Counts in blocks of 255: a{300} becomes (a{255}){1}a{45}.  No length may match in two ways, which
-- would be slow.  A null `most` stands for no limit.
CREATE OR REPLACE FUNCTION acemq._regex_repeated(atom text, fewest numeric, most numeric) RETURNS text
    LANGUAGE plpgsql
AS $$
DECLARE
    block constant text := format('(%s{255})', atom);
    optional constant numeric := most - fewest;
BEGIN
    IF most < fewest THEN
        RETURN acemq._regex_refuse('a count that is out of order');
    ELSIF greatest(fewest, most) <= 255 THEN
        RETURN format('%s{%s,%s}', atom, fewest, most);
    END IF;
    RETURN format('%s{%s}%s{%s}', block, div(fewest, 255), atom, fewest % 255) || CASE
        WHEN most IS NULL THEN atom || '*'
        WHEN optional <= 255 THEN format('%s{0,%s}', atom, optional)
        ELSE format('(%1$s{0,%3$s}%2$s{0,254}|%1$s{%4$s}%2$s{0,%5$s})',
                    block, atom, div(optional, 255) - 1, div(optional, 255), optional % 255) END;
END $$;
COMMENT ON FUNCTION acemq._regex_repeated IS 'internal: an atom with a count of any size';

CREATE OR REPLACE FUNCTION acemq._regex_translated(pattern text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    line_ends constant int4multirange := int4multirange '{[10,10], [13,13], [8232,8233]}';
    regex text := '';
    token text;
    counts numeric[];
    atom_at integer := 0;  -- how much of `regex` lies before its last atom
    groups_at integer[];   -- the same for each open group, from the innermost
BEGIN
    FOR token IN SELECT acemq._regex_tokens(pattern) LOOP
        -- Whether a quantifier is lazy does not change what matches.
        IF left(token, 1) IN ('*', '+', chr(63)) THEN
            regex := regex || left(token, 1);
        ELSIF token ~ '^[{][0-9]' THEN  -- {2}, {2,} and {2,5}
            counts := string_to_array(btrim(token, '{}' || chr(63)), ',', '')::numeric[];
            regex := left(regex, atom_at) || acemq._regex_repeated(
                substr(regex, atom_at + 1), counts[1], counts[cardinality(counts)]);
        ELSIF token = ')' THEN
            atom_at := coalesce(groups_at[1], 0);
            groups_at := groups_at[2 : ];
            regex := regex || token;
        ELSIF left(token, 1) = '(' THEN
            groups_at := length(regex) || groups_at;
            -- Lookarounds end in these.  A group needs no name.
            regex := regex || CASE WHEN right(token, 1) IN ('=', '!') THEN token ELSE '(' END;
        ELSE
            atom_at := length(regex);
            regex := regex || CASE
                WHEN token = '.' THEN acemq._regex_class_of(line_ends, true)
                WHEN token = '{' THEN E'\\{'
                WHEN token = '[' THEN acemq._regex_refuse('a class without an end')
                WHEN left(token, 1) = '{' THEN acemq._regex_refuse('a count without a minimum')
                WHEN left(token, 1) = '[' THEN acemq._regex_class(token)
                WHEN left(token, 1) = E'\\' THEN acemq._regex_escape(token)
                ELSE token END;
        END IF;
        IF right(regex, 2) = '(' || chr(63) AND groups_at[1] = length(regex) - 2 THEN
            PERFORM acemq._regex_refuse('a flag or a kind of group that is not supported');
        END IF;
    END LOOP;
    RETURN regex;
END $$;
COMMENT ON FUNCTION acemq._regex_translated IS 'internal: translates a pattern without flags';

-- Returns either the regular expression or the problem.
CREATE OR REPLACE FUNCTION acemq._json_regex(pattern text, OUT regex text, OUT problem text)
    LANGUAGE plpgsql
AS $$
DECLARE
    ignore_case constant text := '(' || chr(63) || 'i)';
BEGIN
    IF getdatabaseencoding() = 'SQL_ASCII' THEN
        PERFORM acemq._regex_refuse('no characters to match in the encoding SQL_ASCII');
    -- Users of .NET, Go and Python write this flag at the start, before or after the anchor.
    ELSIF starts_with(ltrim(pattern, '^'), ignore_case) THEN
        regex := ignore_case || acemq._regex_translated(
            overlay(pattern PLACING '' FROM strpos(pattern, ignore_case) FOR length(ignore_case)));
    -- PostgreSQL would read *** as an option.
    ELSIF starts_with(pattern, '*') THEN
        PERFORM acemq._regex_refuse('nothing to repeat at its start');
    ELSE
        regex := acemq._regex_translated(pattern);
    END IF;
    PERFORM '' ~ regex;
EXCEPTION WHEN invalid_regular_expression THEN
    regex := NULL;
    problem := format('the pattern %s cannot be used: %s', to_json(acemq._shortened(pattern, 200)), SQLERRM);
END $$;
COMMENT ON FUNCTION acemq._json_regex IS 'internal: a pattern of ECMAScript as a regular expression';
