-- The walker, which decides whether a value fits a JSON schema, and names the place where it does not.
--
-- It visits each value of a payload at most once, with all the nodes that anything asks about it.  So
-- its work grows with the payload, and not with the number of ways through the schema.  A value that a
-- path decides is not visited at all.  docs/internals/json-schemas.md has an example.
--
-- The first three arguments of these functions are the columns of acemq.validator_detail.  The path
-- of node n is paths[n + 1], and any of them may be null.

-- Without `answers` the verdicts may be open, and the findings then have the questions for the members.
CREATE OR REPLACE FUNCTION acemq._json_judge_visit(nodes jsonb, paths jsonpath[], measured_above integer,
                                                   visit acemq._json_visit, v jsonb, answers jsonb)
    RETURNS acemq._json_visit LANGUAGE plpgsql STABLE
AS $$
DECLARE
    findings acemq._json_findings := ROW(NULL, NULL, coalesce((visit.findings).known, '{}'), NULL, false, answers);
    number integer;
    is_open boolean := false;
BEGIN
    FOREACH number IN ARRAY visit.numbers LOOP
        findings := acemq._json_judge(nodes, paths, measured_above, number, false, v, visit.place, findings);
        IF findings.verdict = 'open' THEN
            is_open := true;
        ELSIF findings.verdict <> 'fits' THEN
            visit.breaches := coalesce(visit.breaches, '{}') || jsonb_build_object(number, findings.verdict);
        END IF;
    END LOOP;
    visit.value := NULL;
    visit.findings := CASE WHEN is_open THEN findings END;
    RETURN visit;
END $$;
COMMENT ON FUNCTION acemq._json_judge_visit IS
    'internal: a visit with the breaches of its nodes, and with findings only if one of them is open';

CREATE OR REPLACE FUNCTION acemq._json_member_visit(parent integer, depth integer, v jsonb, place text,
                                                    name text, numbers integer[])
    RETURNS acemq._json_visit LANGUAGE sql STABLE
AS $$
    SELECT ROW(parent, depth, name, acemq._json_member_place(place, v, name), numbers, v #> ARRAY[name],
               NULL, NULL, NULL)::acemq._json_visit
$$;
COMMENT ON FUNCTION acemq._json_member_visit IS 'internal: a visit of one member of a value, not yet begun';

-- One for each member that has questions.  The first member comes last, to lie on top of the stack.
CREATE OR REPLACE FUNCTION acemq._json_member_visits(questions acemq._json_question[], parent integer,
                                                     depth integer, v jsonb, place text)
    RETURNS acemq._json_visit[] LANGUAGE plpgsql STABLE
AS $$
BEGIN
    IF cardinality(questions) = 1 THEN  -- the query would add a fifth to each level of a deep payload
        RETURN ARRAY[acemq._json_member_visit(parent, depth, v, place,
                                              questions[1].name, ARRAY[questions[1].number])];
    END IF;
    RETURN ARRAY(
        SELECT acemq._json_member_visit(parent, depth, v, place, name, array_agg(number))
        FROM unnest(questions) WITH ORDINALITY q (name, number, n)
        GROUP BY name ORDER BY min(n) DESC);
END $$;
COMMENT ON FUNCTION acemq._json_member_visits IS 'internal: the visits that answer the questions of a value';

-- A visit that is open stays on the stack, below those of its members.  It gives up its value meanwhile,
-- so the stack has only different pieces of the payload, which bounds the memory at any depth.
CREATE OR REPLACE FUNCTION acemq._json_walk(nodes jsonb, paths jsonpath[], measured_above integer,
                                            task acemq._json_task)
    RETURNS text LANGUAGE plpgsql STABLE
AS $$
DECLARE
    stack acemq._json_visit[];
    top integer := 1;
    visit acemq._json_visit;
    member_visit acemq._json_visit;
    v jsonb;
    steps text[];  -- the names that lead from the task's value to the visit's
    answer_names text[];
    answer_breaches jsonb[];
    answer_count integer := 0;
    answers jsonb;
    breach jsonb;
BEGIN
    IF acemq._json_is_false(nodes, task.number) THEN
        RETURN acemq._json_breach_at(task.place, task.keyword);
    END IF;
    stack[1] := ROW(NULL, 0, NULL, task.place, ARRAY[task.number], task.value,
                    NULL, NULL, NULL)::acemq._json_visit;
    LOOP
        visit := stack[top];
        stack[top] := NULL;
        IF visit.first_answer IS NULL THEN
            v := visit.value;
            visit := acemq._json_judge_visit(nodes, paths, measured_above, visit, v, NULL);
            IF (visit.findings).known IS NOT NULL THEN
                steps[visit.depth] := visit.name;
                visit.first_answer := answer_count + 1;
                stack[top] := visit;
                FOREACH member_visit IN ARRAY acemq._json_member_visits(
                    (visit.findings).questions, top, visit.depth + 1, v, visit.place)
                LOOP
                    top := top + 1;
                    stack[top] := member_visit;
                END LOOP;
                CONTINUE;
            END IF;
        ELSIF answer_count >= visit.first_answer OR (visit.findings).has_open_trial THEN
            -- Otherwise all members fit their nodes, and so the value fits those that were open.
            SELECT coalesce(jsonb_object_agg(answer_names[n], answer_breaches[n]), '{}') INTO answers
            FROM generate_series(visit.first_answer, answer_count) n;
            answer_count := visit.first_answer - 1;
            v := task.value #> steps[1 : visit.depth];
            visit := acemq._json_judge_visit(nodes, paths, measured_above, visit, v, answers);
        END IF;

        -- If a parent has one node and no open trial, a member's breach is its own, whatever the others are.
        WHILE visit.breaches IS NOT NULL AND cardinality(stack[visit.parent].numbers) = 1
              AND NOT stack[visit.parent].findings.has_open_trial LOOP
            breach := jsonb_path_query_first(visit.breaches, 'strict $.*');
            top := visit.parent;
            visit := stack[top];
            visit.breaches := jsonb_build_object(visit.numbers[1], breach);
        END LOOP;

        EXIT WHEN top = 1;
        IF visit.breaches IS NOT NULL THEN
            answer_count := answer_count + 1;
            answer_names[answer_count] := visit.name;
            answer_breaches[answer_count] := visit.breaches;
        END IF;
        top := top - 1;
    END LOOP;
    RETURN visit.breaches ->> task.number::text;
END $$;
COMMENT ON FUNCTION acemq._json_walk IS
    'internal: the place and the keyword at which a value breaks a node; null if it fits';
