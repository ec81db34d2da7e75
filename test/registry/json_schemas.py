"""Seeded random JSON schemas, changes of them, and the payloads that their writers may send."""

import copy
import json
import re

import jsonschema

NAMES = ["a", "b", "c", "type", 'x "y']
TYPES = ["null", "boolean", "integer", "number", "string", "array", "object"]
PATTERNS = ["^a", "b$", r"^\d+$", r"^[\w.-]{2,}$", "^.$", r"\s", "^[^a]+$", "^(?:a|x)", r"\bb", "^[a-b-.]+$",
            "(?<!a)b", "^a{2,300}$"]
NUMBERS = [-1, 0, 1, 2, 3, 6, 0.5, 2.5]
STRINGS = ["", "a", "b", "ab", "12", "a\nb", "a-b.c", "x y", "😀", "%s\\", "a" * 300, "a" * 301, "10.0.0.1"]
SCALARS = [None, True, False, *NUMBERS, *STRINGS]
REFERENCES = ["#/definitions/one", "#/definitions/two"]


def evaluated(checker, value, node):
    """The names or positions that a schema evaluates in a value that fits it."""
    def fits(other, member=value):
        return checker.evolve(schema=other).is_valid(member)

    if not isinstance(node, dict):
        return set()
    is_array = isinstance(value, list)
    if node.keys() & ({"items", "unevaluatedItems"} if is_array else {"additionalProperties", "unevaluatedProperties"}):
        return set(range(len(value)) if is_array else value)
    if is_array:
        found = {n for n, item in enumerate(value)
                 if n < len(node.get("prefixItems", [])) or fits(node.get("contains", False), item)}
    else:
        found = {name for name in value if name in node.get("properties", {})
                 or any(re.search(pattern, name) for pattern in node.get("patternProperties", {}))}
    others = [other for key in ("allOf", "anyOf", "oneOf") for other in node.get(key, [])]
    others += [other for name, other in node.get("dependentSchemas", {}).items() if not is_array and name in value]
    # The public `resolver` would take the part that is being checked for the root.
    others += [checker._resolver.lookup(node["$ref"]).contents] if "$ref" in node else []
    others += [node["if"], node.get("then" if fits(node["if"]) else "else", {})] if "if" in node else []
    return found.union(*(evaluated(checker, value, other) for other in others if fits(other)))


def unevaluated(keyword, kind):
    """jsonschema 4.10 has mistakes in these two keywords."""
    def check(checker, rest, value, node):
        if isinstance(value, kind):
            names = set(range(len(value)) if kind is list else value)
            for name in names - evaluated(checker, value, {key: node[key] for key in node.keys() - {keyword}}):
                yield from checker.descend(value[name], rest)
    return {keyword: check}


def unique_items(_checker, is_wanted, value, _node):
    """jsonschema 4.10 takes [true] for [1].  No generated number has two spellings."""
    if is_wanted and isinstance(value, list) and len({json.dumps(item, sort_keys=True) for item in value}) < len(value):
        yield jsonschema.ValidationError("not unique")


def takes_only_null(checker, node):
    """As the generated schemas can say it."""
    if not isinstance(node, dict):
        return False
    referred = [checker._resolver.lookup(node["$ref"]).contents] if "$ref" in node else []
    if referred and "draft-07" in checker.META_SCHEMA["$id"]:
        return takes_only_null(checker, referred[0])
    return (node.get("type") == "null" or node.get("const", ...) is None
            or any(takes_only_null(checker, other) for other in referred + node.get("allOf", [])))


def one_of(checker, branches, value, node):
    """The manual departs from the standard here: one schema and a branch for null mean "or null"."""
    is_or_null = len(branches) == 2 and any(takes_only_null(checker, branch) for branch in branches)
    return jsonschema.Draft7Validator.VALIDATORS["anyOf" if is_or_null else "oneOf"](checker, branches, value, node)


DRAFTS = {"http://json-schema.org/draft-07/schema#": jsonschema.validators.create(
              jsonschema.Draft7Validator.META_SCHEMA,
              jsonschema.Draft7Validator.VALIDATORS | {"uniqueItems": unique_items, "oneOf": one_of},
              # Up to draft 7, a reference hides its neighbours.  extend() would forget that.
              applicable_validators=lambda node: [("$ref", node["$ref"])] if "$ref" in node else node.items()),
          "https://json-schema.org/draft/2020-12/schema": jsonschema.validators.extend(
              jsonschema.Draft202012Validator, {"uniqueItems": unique_items, "oneOf": one_of}
              | unevaluated("unevaluatedItems", list) | unevaluated("unevaluatedProperties", dict))}
FORMATS = jsonschema.FormatChecker(["ipv4"])


def validator(root):
    return DRAFTS[root["$schema"]](without_draft(root), format_checker=FORMATS)


def without_draft(node):
    """Wherever jsonschema meets "$schema", it goes back to its own keywords."""
    return {key: value for key, value in node.items() if key != "$schema"}


def any_value(chance, depth=2):
    kind = chance.randrange(4) if depth else 0
    if kind == 2:
        return [any_value(chance, depth - 1) for _ in range(chance.randrange(4))]
    if kind == 3:
        return {name: any_value(chance, depth - 1) for name in chance.sample(NAMES, chance.randrange(4))}
    return chance.choice(SCALARS)


def plain_value(chance):
    """jsonschema 4.10 takes true for 1 inside enum."""
    return chance.choice([None, 2, 2.5, "a", "ab", "12", [2, "a"], {"a": 2}, [], {}])


def keywords(chance, depth, modern, references):
    """One keyword, or a few that belong together."""
    def inner(allowed=(*REFERENCES, "#")):
        return schema(chance, depth - 1, modern, allowed)

    def beside():
        return inner(references)  # only these, so that no reference leads to itself at the same place

    def names(least=0):
        return chance.sample(NAMES, chance.randint(least, 3))

    flat = [lambda: {"type": chance.choice(TYPES)}, lambda: {"type": chance.sample(TYPES, 2)},
            lambda: {"enum": [plain_value(chance) for _ in range(3)]}, lambda: {"const": plain_value(chance)},
            lambda: {chance.choice(["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"]):
                     chance.choice(NUMBERS)},
            lambda: {chance.choice(["minLength", "maxLength", "minItems", "maxItems"]): chance.randrange(3)},
            lambda: {"multipleOf": chance.choice([2, 3, 0.5])}, lambda: {"pattern": chance.choice(PATTERNS)},
            lambda: {"required": names()[:2]},
            lambda: {"format": chance.choice(["ipv4", "color"]), "description": "a note"},
            lambda: chance.choice([{"uniqueItems": True}, {"minLength": 300}, {"maxLength": 300}, {}]),
            lambda: {chance.choice(["minProperties", "maxProperties"]): chance.randrange(3)},
            lambda: {chance.choice(["dependencies", "dependentRequired"]): {chance.choice(NAMES): names(1)}},
            lambda: {"$ref": chance.choice(references)} if references else {}]
    nested = [*[lambda: {"type": "object", "properties": {name: inner() for name in names(1)}}] * 6,
              lambda: {"additionalProperties": chance.choice([False, True, inner()])},
              lambda: {"patternProperties": {chance.choice(PATTERNS): inner()}},
              lambda: {"propertyNames": {"pattern": chance.choice(PATTERNS)}},
              lambda: {"type": "array", "items": inner()},
              lambda: {"contains": inner()} | chance.choice(
                  [{}, {}, {"minContains": 0}, {"minContains": 2}, {"maxContains": 1}]),
              *[lambda: {chance.choice(["unevaluatedItems", "unevaluatedProperties"]):
                         chance.choice([False, inner()])}] * 2,
              lambda: dict(zip(["prefixItems", "items"] if modern else ["items", "additionalItems"],
                               [[inner(), inner()], inner()][:chance.randint(1, 2)])),
              *[lambda: {chance.choice(["allOf", "anyOf", "oneOf"]):
                         [beside() for _ in range(chance.randint(1, 3))]}] * 3,
              lambda: {"not": beside()}, lambda: {"if": beside(), chance.choice(["then", "else"]): beside()},
              lambda: {chance.choice(["dependencies", "dependentSchemas"]): {chance.choice(NAMES): beside()}}]
    return chance.choice(nested if depth > 0 and chance.random() < 0.6 else flat)()


def schema(chance, depth, modern, references):
    result = {}
    for _ in range(chance.randint(1, 2)):
        result |= keywords(chance, depth, modern, references)
    return result


def root_schema(chance):
    draft = chance.choice(list(DRAFTS))
    modern = "2020" in draft
    # A root that has definitions and no keyword would be refused.
    return {"minItems": 0} | schema(chance, 3, modern, REFERENCES) | {"$schema": draft, "definitions": {
        "one": schema(chance, 1, modern, REFERENCES[1:]), "two": schema(chance, chance.randrange(2), modern, [])}}


def subschemas(node):
    if isinstance(node, dict):
        yield node
        for key, value in node.items():
            if key in ("properties", "patternProperties", "definitions", "dependentSchemas"):
                value = list(value.values())
            if key not in ("enum", "const", "dependencies", "dependentRequired"):
                for child in value if isinstance(value, list) else [value]:
                    yield from subschemas(child)


def changed(chance, root):
    """A copy with one keyword or property added or removed."""
    root = copy.deepcopy(root)
    node, modern = chance.choice(list(subschemas(root))), "2020" in root["$schema"]
    removable = [key for key in node if node is not root or key not in ("$schema", "definitions", "minItems")]
    if "properties" in node and chance.random() < 0.6:
        name = chance.choice(NAMES)
        if node["properties"].pop(name, None) is None:
            node["properties"][name] = schema(chance, 1, modern, [])
    elif removable and chance.random() < 0.4:
        del node[chance.choice(removable)]
    else:
        node |= keywords(chance, 1, modern, [])
    return root


def in_force(chance, root, node):
    """The schemas that a writer follows at one place, with one branch of each union."""
    if not isinstance(node, dict):
        return []
    referred = [root["definitions"].get(node["$ref"].split("/")[-1], root)] if "$ref" in node else []
    if referred and "draft-07" in root["$schema"]:
        return in_force(chance, root, referred[0])
    others = referred + node.get("allOf", []) + [chance.choice(node[key]) for key in ("anyOf", "oneOf") if key in node]
    return [node] + [found for other in others for found in in_force(chance, root, other)]


def sent_value(chance, root, nodes, depth=4):
    """A value for these schemas without properties that a writer would not send.  LookupError if it found none."""
    active = [found for node in nodes for found in in_force(chance, root, node)]
    for _ in range(6):
        value = candidate(chance, root, active, depth)
        if all(validator(root).evolve(schema=without_draft(node)).is_valid(value) for node in active):
            return value
    raise LookupError


def candidate(chance, root, active, depth):
    def collected(key):
        return [node[key] for node in active if key in node]

    def member(name):
        return [node.get("properties", {}).get(name, node.get("additionalProperties")) for node in active]

    def element(n):
        tuples = [(node["items"], node.get("additionalItems")) if isinstance(node.get("items"), list)
                  else (node.get("prefixItems", []), node.get("items")) for node in active]
        return [first[n] if n < len(first) else rest for first, rest in tuples]

    fixed = collected("const") + sum(collected("enum"), [])
    types = [kind for kinds in collected("type") for kind in (kinds if isinstance(kinds, list) else [kinds])]
    kind = chance.choice(types or TYPES)
    if fixed:
        return chance.choice(fixed)
    if kind == "array" and depth:
        return [sent_value(chance, root, element(n), depth - 1) for n in range(chance.randrange(4))]
    if kind == "object" and depth:
        named = {name for names in collected("properties") for name in names}
        required = set(sum(collected("required"), []))
        is_open = not named or collected("patternProperties") or any(
            rest not in (True, False, {}) for rest in collected("additionalProperties"))
        return {name: sent_value(chance, root, member(name), depth - 1) for name in NAMES
                if name in required or (is_open or name in named) and chance.random() < 0.5}
    return chance.choice({"integer": NUMBERS, "number": NUMBERS, "string": STRINGS}.get(kind, SCALARS[:3]))


def sent_values(chance, root, attempts):
    for _ in range(attempts):
        try:
            value = sent_value(chance, root, [root])
        except LookupError:
            continue
        if validator(root).is_valid(value):
            yield value
