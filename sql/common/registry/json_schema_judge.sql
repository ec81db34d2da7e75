-- Judging one value against a node, and against the nodes that apply to the same value.
--
-- A verdict is "fits", a breach such as $.total breaks "type", or "open" if it depends on members that
-- have yet to be visited.  Each node's verdict is remembered, so a value meets it only once, however
-- many branches lead there.  An open node is judged once more, when the members' answers have come.
--
-- These functions take the `findings` about the value `v`, and return them with their own verdict.
-- `is_collecting` says that "unevaluatedItems" or "unevaluatedProperties" needs to know which nodes
-- apply.  A union then tries all of its branches.

CREATE OR REPLACE FUNCTION acemq._json_is_breach(verdict text) RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$ SELECT verdict NOT IN ('fits', 'open') $$;
COMMENT ON FUNCTION acemq._json_is_breach IS 'internal: whether a verdict names a breach';

-- Null if it depends on those that are open.  A null `most` is no limit.
CREATE OR REPLACE FUNCTION acemq._json_count_holds(fitting integer, open integer, fewest numeric, most numeric)
    RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$
    SELECT CASE WHEN fitting + open < fewest OR fitting > most THEN false
                WHEN fitting >= fewest AND (fitting + open <= most) IS NOT FALSE THEN true END
$$;
COMMENT ON FUNCTION acemq._json_count_holds IS 'internal: whether the right number of trials fit';

-- A path says that a value fits, but not through which branches, and it cannot name a breach.
CREATE OR REPLACE FUNCTION acemq._json_judge_child(
    nodes jsonb, paths jsonpath[], measured_above integer, number integer, is_trial boolean,
    is_collecting boolean, v jsonb, place text, findings acemq._json_findings)
    RETURNS acemq._json_findings LANGUAGE plpgsql STABLE
AS $$
DECLARE
    path constant jsonpath := paths[number + 1];
    needs_branches constant boolean := is_collecting AND jsonb_exists_any(
        nodes #> ARRAY[number::text, '$checks'],
        '{allOf, anyOf, oneOf, if, dependencies, dependentSchemas, contains}');
BEGIN
    IF NOT needs_branches AND acemq._json_passes(path, measured_above, v, false) THEN
        findings.verdict := 'fits';
        findings.applied := CASE WHEN is_collecting THEN jsonb_build_object(number, true) ELSE '{}' END;
    ELSIF is_trial AND NOT acemq._json_passes(path, measured_above, v, true) THEN
        findings.verdict := 'refuted';
    ELSE
        findings := acemq._json_judge(nodes, paths, measured_above, number, is_collecting, v, place, findings);
        -- The child may have left questions, even if its verdict is a breach.
        findings.has_open_trial := findings.has_open_trial OR is_trial AND findings.questions IS NOT NULL;
    END IF;
    RETURN findings;
END $$;
COMMENT ON FUNCTION acemq._json_judge_child IS
    'internal: _json_judge() unless a path decides; the breach of a trial may be only "refuted"';

CREATE OR REPLACE FUNCTION acemq._json_judge_all(
    nodes jsonb, paths jsonpath[], measured_above integer, keyword text, numbers integer[],
    is_collecting boolean, v jsonb, place text, findings acemq._json_findings)
    RETURNS acemq._json_findings LANGUAGE plpgsql STABLE
AS $$
DECLARE
    number integer;
    verdict text := 'fits';
    applied jsonb := jsonb '{}';
BEGIN
    FOREACH number IN ARRAY numbers LOOP
        IF acemq._json_is_false(nodes, number) THEN
            findings.verdict := acemq._json_breach_at(place, keyword);
            RETURN findings;
        END IF;
        findings := acemq._json_judge_child(nodes, paths, measured_above, number, false, is_collecting,
                                            v, place, findings);
        CASE findings.verdict
        WHEN 'fits' THEN applied := applied || findings.applied;
        WHEN 'open' THEN verdict := 'open';
        ELSE RETURN findings;
        END CASE;
    END LOOP;
    findings.verdict := verdict;
    findings.applied := applied;
    RETURN findings;
END $$;
COMMENT ON FUNCTION acemq._json_judge_all IS
    'internal: whether a value fits all of some nodes; a breach is named within the node';

CREATE OR REPLACE FUNCTION acemq._json_judge_trials(
    nodes jsonb, paths jsonpath[], measured_above integer, keyword text, numbers integer[],
    is_collecting boolean, v jsonb, place text, findings acemq._json_findings)
    RETURNS acemq._json_findings LANGUAGE plpgsql STABLE
AS $$
DECLARE
    fewest constant integer := CASE WHEN keyword = 'not' THEN 0 WHEN keyword IN ('anyOf', 'oneOf') THEN 1
                                    ELSE cardinality(numbers) END;  -- the dependencies
    most constant integer := CASE keyword WHEN 'not' THEN 0 WHEN 'oneOf' THEN 1 END;
    number integer;
    fitting integer := 0;
    open_ones integer := 0;
    applied jsonb := jsonb '{}';
    holds boolean;
BEGIN
    FOREACH number IN ARRAY numbers LOOP
        findings := acemq._json_judge_child(nodes, paths, measured_above, number, true, is_collecting,
                                            v, place, findings);
        IF findings.verdict = 'open' THEN
            open_ones := open_ones + 1;
        ELSIF findings.verdict = 'fits' THEN
            fitting := fitting + 1;
            applied := applied || findings.applied;
            EXIT WHEN fitting > most OR keyword = 'anyOf' AND NOT is_collecting;
        END IF;
    END LOOP;
    holds := acemq._json_count_holds(fitting, open_ones, fewest, most);
    findings.verdict := CASE WHEN NOT holds THEN acemq._json_breach_at(place, keyword)
                             WHEN holds IS NULL OR is_collecting AND open_ones > 0 THEN 'open'
                             ELSE 'fits' END;
    findings.applied := applied;
    RETURN findings;
END $$;
COMMENT ON FUNCTION acemq._json_judge_trials IS
    'internal: whether a value fits as many of some nodes as a keyword wants';

CREATE OR REPLACE FUNCTION acemq._json_judge_condition(
    nodes jsonb, paths jsonpath[], measured_above integer, rule jsonb,
    is_collecting boolean, v jsonb, place text, findings acemq._json_findings)
    RETURNS acemq._json_findings LANGUAGE plpgsql STABLE
AS $$
DECLARE
    condition constant integer := (rule -> 0)::integer;
    if_it_fits constant integer := (rule -> 1)::integer;
    otherwise constant integer := (rule -> 2)::integer;
    branch integer;
BEGIN
    findings := acemq._json_judge_child(nodes, paths, measured_above, condition, true, is_collecting,
                                        v, place, findings);
    IF findings.verdict = 'open' THEN
        -- The members are visited only once, so both branches must ask their questions now.
        FOREACH branch IN ARRAY ARRAY[if_it_fits, otherwise] LOOP
            findings := acemq._json_judge_all(nodes, paths, measured_above, 'if', ARRAY[branch],
                                              is_collecting, v, place, findings);
        END LOOP;
        findings.verdict := 'open';
        findings.applied := '{}';
        RETURN findings;
    END IF;
    -- A condition that fits evaluates members too.
    RETURN acemq._json_judge_all(
        nodes, paths, measured_above, 'if',
        CASE WHEN findings.verdict <> 'fits' THEN ARRAY[otherwise]
             WHEN is_collecting THEN ARRAY[condition, if_it_fits] ELSE ARRAY[if_it_fits] END,
        is_collecting, v, place, findings);
END $$;
COMMENT ON FUNCTION acemq._json_judge_condition IS 'internal: whether a value keeps to "if"';

CREATE OR REPLACE FUNCTION acemq._json_judge_in_place(
    nodes jsonb, paths jsonpath[], measured_above integer, keyword text, rule jsonb,
    is_collecting boolean, v jsonb, place text, findings acemq._json_findings)
    RETURNS acemq._json_findings LANGUAGE plpgsql STABLE
AS $$
DECLARE
    numbers integer[];
BEGIN
    CASE keyword
    WHEN 'if' THEN
        RETURN acemq._json_judge_condition(nodes, paths, measured_above, rule, is_collecting, v, place, findings);
    WHEN 'allOf' THEN
        numbers := ARRAY(SELECT jsonb_array_elements(rule)::integer);
    WHEN 'anyOf', 'oneOf' THEN
        numbers := acemq._json_candidates(nodes, rule, v);
        IF cardinality(numbers) > 1 THEN
            numbers := acemq._json_unrefuted(paths, measured_above, numbers, v);
        END IF;
    WHEN 'not' THEN
        numbers := ARRAY[rule::integer];
        is_collecting := false;
    WHEN 'dependencies', 'dependentRequired', 'dependentSchemas' THEN
        numbers := ARRAY(SELECT child::integer FROM jsonb_each(rule) d (name, child) WHERE jsonb_exists(v, name));
    END CASE;

    -- The only branch that is left must fit.  That is no trial, and so needs no second judgement.
    IF keyword = 'allOf' OR keyword IN ('anyOf', 'oneOf') AND cardinality(numbers) = 1 THEN
        RETURN acemq._json_judge_all(nodes, paths, measured_above, keyword, numbers, is_collecting,
                                     v, place, findings);
    END IF;
    RETURN acemq._json_judge_trials(nodes, paths, measured_above, keyword, numbers, is_collecting,
                                    v, place, findings);
END $$;
COMMENT ON FUNCTION acemq._json_judge_in_place IS
    'internal: whether a value keeps to a keyword whose children apply to the value itself';

-- The keywords come in the order of their table, then the members, and last those that are unevaluated.
CREATE OR REPLACE FUNCTION acemq._json_judge_keywords(
    nodes jsonb, paths jsonpath[], measured_above integer, node jsonb,
    is_collecting boolean, v jsonb, place text, findings acemq._json_findings)
    RETURNS acemq._json_findings LANGUAGE plpgsql STABLE
AS $$
DECLARE
    checks constant jsonb := node -> '$checks';
    type constant text := jsonb_typeof(v);
    unevaluated constant text := CASE type WHEN 'array' THEN 'unevaluatedItems'
                                           WHEN 'object' THEN 'unevaluatedProperties' END;
    has_unevaluated constant boolean := jsonb_exists(node, unevaluated) IS TRUE;
    keyword text;
    tasks acemq._json_task[];
    applied jsonb := jsonb '{}';
    is_open boolean := false;
    has_open_child boolean;
BEGIN
    is_collecting := is_collecting OR has_unevaluated;
    FOR i IN 0 .. jsonb_array_length(checks) - 1 LOOP
        keyword := checks ->> i;
        CONTINUE WHEN acemq._json_keyword_fact(keyword, 'limits') <> type;
        -- A node that is judged again has passed the first two of these already.
        IF acemq._json_keyword_fact(keyword, 'kind') = 'assertion' THEN
            CONTINUE WHEN findings.answers IS NOT NULL OR acemq._json_holds(keyword, node -> keyword, v);
            findings.verdict := acemq._json_assertion_breach(place, keyword, node -> keyword, v);
        ELSIF keyword = 'propertyNames' THEN
            CONTINUE WHEN findings.answers IS NOT NULL
                       OR acemq._json_names_fit(nodes, paths, measured_above, (node -> keyword)::integer, v);
            findings.verdict := acemq._json_breach_at(place, keyword);
        ELSIF keyword = 'contains' THEN
            findings := acemq._json_judge_contains(paths, measured_above, node, is_collecting, v, place, findings);
        ELSE
            findings := acemq._json_judge_in_place(nodes, paths, measured_above, keyword, node -> keyword,
                                                   is_collecting, v, place, findings);
            applied := applied || coalesce(findings.applied, '{}');
        END IF;
        IF acemq._json_is_breach(findings.verdict) THEN
            RETURN findings;
        END IF;
        is_open := is_open OR findings.verdict = 'open';
    END LOOP;
    has_open_child := is_open;

    IF type = 'array' AND jsonb_exists_any(node, '{prefixItems, items}')
       OR type = 'object' AND jsonb_exists_any(node, '{properties, patternProperties, additionalProperties}') THEN
        tasks := acemq._json_unproven_members(paths, measured_above, node, v, findings.answers);
    END IF;
    IF cardinality(tasks) > 0 THEN
        findings := acemq._json_judge_members(nodes, paths, measured_above, tasks, false, v, place, findings);
        IF acemq._json_is_breach(findings.verdict) THEN
            RETURN findings;
        END IF;
        is_open := is_open OR findings.verdict = 'open';
    END IF;

    IF has_unevaluated THEN
        findings := acemq._json_judge_unevaluated(nodes, paths, measured_above, node, unevaluated, applied,
                                                  has_open_child, v, place, findings);
        IF acemq._json_is_breach(findings.verdict) THEN
            RETURN findings;
        END IF;
        is_open := is_open OR findings.verdict = 'open';
    END IF;
    findings.verdict := CASE WHEN is_open THEN 'open' ELSE 'fits' END;
    findings.applied := applied;
    RETURN findings;
END $$;
COMMENT ON FUNCTION acemq._json_judge_keywords IS 'internal: whether a value keeps to all keywords of a node';

CREATE OR REPLACE FUNCTION acemq._json_judge(
    nodes jsonb, paths jsonpath[], measured_above integer, number integer,
    is_collecting boolean, v jsonb, place text, findings acemq._json_findings)
    RETURNS acemq._json_findings LANGUAGE plpgsql STABLE
AS $$
DECLARE
    key constant text := CASE WHEN is_collecting THEN 'collecting ' ELSE '' END || number;
    earlier constant jsonb := findings.known -> key;
BEGIN
    IF earlier ->> 0 <> 'open' OR earlier ->> 0 = 'open' AND findings.answers IS NULL THEN
        findings.verdict := earlier ->> 0;
        findings.applied := earlier -> 1;
        RETURN findings;
    END IF;
    findings := acemq._json_judge_keywords(nodes, paths, measured_above, nodes -> number, is_collecting,
                                           v, place, findings);
    findings.applied := CASE WHEN is_collecting AND findings.verdict = 'fits'
                             THEN findings.applied || jsonb_build_object(number, true) ELSE '{}' END;
    findings.known := findings.known
        || jsonb_build_object(key, jsonb_build_array(findings.verdict, findings.applied));
    RETURN findings;
END $$;
COMMENT ON FUNCTION acemq._json_judge IS 'internal: the verdict of a node on a value, which is remembered';
