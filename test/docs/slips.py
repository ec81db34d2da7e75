"""The slips in a plan of shop.py: a misspelling, a missing unit, a missing or doubled line, swapped arguments.

A line is a whole statement or command.  In the application's own code, only the calls of acemq get slips, and they are
not left out or doubled: no one but its author can know how many messages a function is meant to send.
"""

import collections
import random
import re

Slip = collections.namedtuple("Slip", "name index text")  # the new text of the part at that index

# A slip in a host or directory would leave the test's own servers.
NOT_MISSPELT = {"localhost", "db", "example", "etc", "postgresql"}

LITERAL = r"'[^']*'"


def statements(part):
    """The spans of the statements that get slips."""
    pattern = {"command": r"^.+$", "code": r"PERFORM acemq\.[^;]*;"}.get(part.kind, r"^[A-Z][^;]*;")
    return [match.span() for match in re.finditer(pattern, part.text, re.M)]


def words(part, statement):
    """The matches of its values, options, variables, roles and settings."""
    if part.kind == "command":
        places = [match.span() for match in re.finditer(r"^.*(?= acemq-relay )|(?<=acemq-relay ).*", statement)]
    else:
        places = [match.span() for match in
                  re.finditer(rf"{LITERAL}|\w+(?= =>)|\bshop_\w+|(?<=SET )[\w.]+", statement)]
    return [word for start, end in places for word in re.compile(r"[A-Za-z_]{3,}").finditer(statement, start, end)
            if word[0] not in NOT_MISSPELT]


def misspelt(word, draw):
    """With one letter left out, doubled, or swapped with the next."""
    while True:
        at = draw.randrange(len(word) - 1)
        this, following = word[at:at + 2]
        result = word[:at] + draw.choice([following, this * 2 + following, following + this]) + word[at + 2:]
        if result != word:
            return result


def variants(part, statement, draw):
    """(description, new statement)"""
    for word in words(part, statement):
        wrong = misspelt(word[0], draw)
        yield f"{wrong} for {word[0]}", statement[:word.start()] + wrong + statement[word.end():]
    for unit in re.finditer(r"(?<=\d) ?(ms|s|d)\b", statement):
        yield f"no unit {unit[1]}", statement[:unit.start()] + statement[unit.end():]
    for pair in re.finditer(rf"(?<=[( ])(?=({LITERAL}), ({LITERAL}))", statement):
        if pair[1] != pair[2]:
            yield f"swapped {pair[1]}", statement[:pair.start()] + f"{pair[2]}, {pair[1]}" + statement[pair.end(2):]
    if part.kind != "code":
        yield "missing", ""
        yield "doubled", f"{statement}\n{statement}"


def slips_of(plan, seed):
    draw = random.Random(seed)
    for index, part in enumerate(plan):
        for start, end in statements(part):
            statement = part.text[start:end]
            title = re.search(r"acemq-relay \w+|\w+\('[\w.]*'|$", statement)[0] or statement[:40]
            for description, changed in variants(part, statement, draw):
                name = " ".join(re.findall(r"[\w.-]+", f"{index} {title}")) + ": " + description.replace("'", "")
                yield Slip(name, index, part.text[:start] + changed + part.text[end:])
