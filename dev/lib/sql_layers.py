"""The rules for the SQL files, for dev/check-layers.  sql/README.md describes the layout.

A call is any use of acemq.NAME outside comments and single quotes, because hints name functions too.
"""

import itertools
import re
from collections.abc import Iterator
from pathlib import Path

PARTS = ("common", "extension", "plain")

# The calls to a later feature that moving a function cannot remove: the callee, and the features that may call it.
# A function that defines something must tell the open deploy, and deploy_end() calls such functions in turn.
UPWARD_CALLS = {
    "_open_deploy": "registry topology consumer saga",
    "_deploy_note": "registry topology consumer state saga",
}

# All uses of sql/upgrade/functions by today's code: the callee, and the features that call it.
UPGRADE_CALLS = {
    # relay_resume() converts what a restore has brought, and a deploy may come before that.
    "_convert_rows": "topology",
    "_carry_over_schemas": "deploy relay",
    # consumer_skip() and saga_retry() may come before it too.
    "_converted_stop": "consumer",
    "_saga_unanswered": "saga",
    # Old readings that stay, because a conversion would change what a sender or consumer accepts.
    "_validator_old_breach": "registry",
    "_check_schemas": "monitoring",
    "_nearest_for": "failure deploy",
    # These depend on the next deploy's file.
    "_notice_of_new_defaults": "consumer",
    "_drop_lapsed_claims": "deploy",
}

DEFINITION = re.compile(r"^CREATE OR REPLACE (?:FUNCTION|VIEW) acemq\.(\w+)", re.M)
INDEX = re.compile(r"CREATE (?:UNIQUE )?INDEX (\w+)")
DOTTED_NUMBER = re.compile(r"\d+(?:\.\d+)+")
NOT_CODE = re.compile(r"--.*|'[^']*'")


def features() -> list[str]:
    """In the order of the scripts."""
    return re.findall(r"^SQL_FEATURES = (.*)", Path("sql/scripts.mk").read_text(), re.M)[0].split()


def names_used(text: str) -> set[str]:
    return set(re.findall(r"\bacemq\.(\w+)", NOT_CODE.sub("", text)))


def misplaced_twins(defined: dict[Path, set[str]]) -> Iterator[str]:
    in_extension = {name: path for path, names in defined.items() if path.parts[1] == "extension" for name in names}
    for path, names in defined.items():
        for name in sorted(names & in_extension.keys()):
            if path.parts[1] == "plain" and path.parts[2:] != in_extension[name].parts[2:]:
                yield f"{path}: {name} must have the same relative path as in {in_extension[name]}"


def upward_calls(sources: dict[Path, str], defined: dict[Path, set[str]]) -> Iterator[str]:
    order = features()
    feature_of = {name: path.parent.name for path, names in defined.items() for name in names}
    allowed = {(caller, name) for name, callers in UPWARD_CALLS.items() for caller in callers.split()}
    used = set()
    for path, text in sources.items():
        caller = path.parent.name
        for name in sorted(names_used(text) & feature_of.keys()):
            if order.index(feature_of[name]) > order.index(caller):
                used.add((caller, name))
                if (caller, name) not in allowed:
                    yield f"{path}: {caller} may not use {name} of {feature_of[name]}"
    for caller, name in sorted(allowed - used):
        yield f"{caller} no longer uses {name}, so remove that from UPWARD_CALLS"


def upgrade_calls(sources: dict[Path, str]) -> Iterator[str]:
    of_upgrade = {name for path in Path("sql/upgrade/functions").glob("*.sql")
                  for name in DEFINITION.findall(path.read_text())}
    allowed = {(caller, name) for name, callers in UPGRADE_CALLS.items() for caller in callers.split()}
    used = set()
    for path, text in sources.items():
        for name in sorted(names_used(text) & of_upgrade):
            used.add((path.parent.name, name))
            if (path.parent.name, name) not in allowed:
                yield f"{path}: {name} is for earlier releases, so convert their rows or list it in UPGRADE_CALLS"
    for caller, name in sorted(allowed - used):
        yield f"{caller} no longer uses {name}, so remove that from UPGRADE_CALLS"


def release_numbers() -> Iterator[str]:
    early = [path.stem.removeprefix("from_") for path in Path("sql/upgrade/early").iterdir()]
    releases = {*early, *(path.name for path in Path("sql/upgrade/migrations").iterdir())}
    for part in (*PARTS, "tables"):
        for path in sorted(Path("sql", part).rglob("*.sql")):
            for release in sorted(releases.intersection(DOTTED_NUMBER.findall(path.read_text()))):
                yield f"{path}: only sql/upgrade may name release {release}"


def is_in_a_script(path: Path) -> bool:
    match path.parent.parts[1:]:
        case [part, feature] if part in (*PARTS, "tables"):
            return feature in features()
        case ["script"] | ["tables"] | ["upgrade"]:
            return True
        case ["upgrade", "early" | "functions" | "tables"] | ["upgrade", "migrations", _]:
            return True
    return False


def unexplained_indexes() -> Iterator[str]:
    for path in sorted(Path("sql/tables").rglob("*.sql")):
        for before, line in itertools.pairwise(["", *path.read_text().splitlines()]):
            if (index := INDEX.match(line)) and not before.startswith("--"):
                yield f"{path}: a comment above {index[1]} must say which query needs it"


def sql_problems() -> Iterator[str]:
    sources = {}
    for path in sorted(Path("sql").glob("*/**/*.sql")):
        if not is_in_a_script(path):
            yield f"{path}: no script has this file, because its folder is not in SQL_FEATURES or sql/README.md"
        elif path.parts[1] in PARTS:
            sources[path] = path.read_text()
    yield from unexplained_indexes()
    defined = {path: set(DEFINITION.findall(text)) for path, text in sources.items()}
    yield from misplaced_twins(defined)
    yield from upward_calls(sources, defined)
    yield from upgrade_calls(sources)
    yield from release_numbers()
