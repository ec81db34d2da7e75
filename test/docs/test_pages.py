"""The pages say what there is: the reference, links, messages, names in the code."""

import os
import pathlib
import re
import subprocess

import pytest

from messages import CALLS, VARIES, checks_of_the_doctor, errors_of, messages
from pages import FEATURES, PAGES, REFERENCE, TOP, blocks, files, manual, name_of, prose, text_of

# ---- the reference, compared with the server ----


@pytest.fixture
def database(module_db):
    return module_db


def section(title):
    """The text under that heading, on whichever page."""
    found = re.search(rf"^##+ {title}\n(.*?)(?=^#|\Z)", manual(), re.M | re.S)
    assert found, f"no page has a section {title}"
    return found.group(1)


def first_cells():
    """What stands in backticks in the first cell of any table row."""
    return {name for cell in re.findall(r"^\| (`[^|]*) \|", manual(), re.M) for name in re.findall(r"`([^`]+)`", cell)}


PUBLIC_FUNCTIONS = "FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace AND proname !~ '^_'"


def described_functions():
    """(name, arguments, privilege sets) of each signature."""
    entries = re.findall(r"^### (\w+)\n\n```text\n(.*?)```\n\n\w.*?\.\s\((`.*?`)\)",
                         text_of(REFERENCE / "functions.md"), re.M | re.S)
    assert len(entries) > 40
    return [(name, " ".join(arguments.split()), set(re.findall(r"\w+", sets)))
            for name, signatures, sets in entries
            for arguments in re.findall(rf"^(?:CALL )?{name}\((.*?)\)(?:\s+RETURNS|$)", signatures, re.M | re.S)]


def test_every_function_is_described(database):
    described = {name for name, _, _ in described_functions()}
    assert described == {name for (name,) in database.sql(f"SELECT proname {PUBLIC_FUNCTIONS}")}


def test_arguments(database):
    """Names and order; some functions leave out the options that options.md lists."""
    there = database.sql(f"SELECT proname, COALESCE(proargnames[:pronargs], '{{}}') {PUBLIC_FUNCTIONS}")
    for name, arguments, _ in described_functions():
        if "<options>" in arguments:
            continue
        assert (name, [argument.split()[0] for argument in arguments.split(", ") if argument]) in there


@pytest.mark.parametrize("function, lacks", [("outbox_add", "via"), ("outbox_add_bytes", "via"),
                                             ("schedule_at", "not_before"), ("schedule_in", "not_before")])
def test_options_of_the_publishing_functions(database, function, lacks):
    page = re.findall(r"^\| `(\w+) [\w ]+` \|", section("Options of a message"), re.M)
    there = database.sql(f"SELECT DISTINCT proargnames[pronargs - pronargdefaults + 1:] {PUBLIC_FUNCTIONS}"
                         f" AND proname = '{function}'")
    assert [[name for name in page if name != lacks]] == [names for (names,) in there]


def test_options_of_a_consumer(database):
    described = re.findall(r"`(\w+)`", " ".join(re.findall(r"^\| (`[^|]*) \|", section("Options of a consumer"), re.M)))
    there = {name for (name,) in database.sql(
        "SELECT jsonb_object_keys(acemq._consumer_defaults('c', false)) UNION"
        " SELECT unnest(proargnames[4:]) FROM pg_proc WHERE oid = 'acemq.consumer_create'::regproc")}
    assert set(described) == there


def test_duties(database):
    """A function's entry names the sets that have it; admin, which has all, is named only alone."""
    rows = described_functions()
    there = {}
    for access in set().union(*(sets for _, _, sets in rows)):
        with database.connect() as connection, connection.cursor() as cursor:
            cursor.execute("CREATE ROLE docs_role; SELECT acemq.grant_access('docs_role', %s)", (access,))
            cursor.execute(f"SELECT proname {PUBLIC_FUNCTIONS} AND has_function_privilege('docs_role', oid, 'EXECUTE')")
            for (name,) in cursor:
                there.setdefault(name, set()).add(access)
            connection.rollback()
    there = {name: sets - {"admin"} or sets for name, sets in there.items()}
    assert [(name, there.get(name)) for name, _, sets in rows if sets != there.get(name)] == []


@pytest.mark.extension_only("only the library defines server settings")
def test_every_setting_is_described(database):
    described = re.findall(r"^\| `(acemq\.\w+)`", text_of(TOP / "docs/reference/settings.md"), re.M)
    # The URL is listed for nobody.
    there = [name for (name,) in database.sql("SELECT name FROM pg_settings WHERE name LIKE 'acemq.%'")] + ["acemq.url"]
    assert sorted(described) == sorted(set(there))


def test_every_relation_and_type_is_described(database):
    """views.md names each public view and type.  For the tables that it leaves out, it refers to their comments."""
    headings = " ".join(re.findall(r"^## ([a-z].*)", text_of(REFERENCE / "views.md"), re.M))
    described = {*re.findall(r"\w+", headings), *re.findall(r"`(\w+)`", section("Views and tables")), "metrics"}
    there = {name for (name,) in database.sql(
        "SELECT relname FROM pg_class WHERE relnamespace = 'acemq'::regnamespace AND relname !~ '^_'"
        " AND (relkind IN ('v', 'm') OR relkind IN ('r', 'p') AND obj_description(oid, 'pg_class') IS NULL) UNION"
        " SELECT typname FROM pg_type WHERE typnamespace = 'acemq'::regnamespace AND typtype IN ('e', 'd')"
        " AND typname !~ '^_'")}
    assert len(there) > 8 and there <= described


def test_columns_of_the_views(database):
    """One page that names a view or a composite type has all its columns, but for the options of a consumer."""
    views = database.sql("SELECT relname, array_agg(attname::text) FROM pg_class c JOIN pg_attribute ON attrelid = c.oid"
                         " WHERE relnamespace = 'acemq'::regnamespace AND relkind IN ('v', 'c') AND attnum > 0"
                         " AND relname !~ '^_' GROUP BY 1")
    assert views
    for view, columns in views:
        pages = [text for text in map(prose, PAGES) if re.search(rf"`(acemq\.)?{view}`", text)]
        if view == "consumers":
            pages = [text + section("Options of a consumer") for text in pages]
        missing = min((set(columns) - set(re.findall(r"\w+", text)) for text in pages), key=len, default=columns)
        assert not missing, f"{view}: {missing}"


def test_every_metric_is_described(database):
    """Behind a whole name, `.p95` is the name of the same family that ends so."""
    page = manual()
    described = set()
    for cell in re.findall(r"^\| (`acemq\.\w+\.[^|]*) \|", page, re.M):
        prefix = None
        for name in re.findall(r"`([\w.]+)`", cell):
            prefix = prefix or re.match(r"acemq\.\w+(\.lag)?", name).group(0)
            described.add(prefix + name if name.startswith(".") else name)
    there = {name for (name,) in database.sql("SELECT name FROM acemq.metrics")}
    assert len(there) >= 15 and there <= described, there - described
    # Some have a row only when there is something to tell.
    sources = "".join(map(text_of, files("sql/*/monitoring/metrics.sql")))
    assert set(re.findall(r"'(acemq\.\w+\.[\w.]+)'", sources)) <= described
    sources = "".join(map(text_of, files("core/**/*.[ch]", "src/**/*.[ch]", "sql/common/*/*.sql", "sql/extension/*/*.sql")))
    assert [name for name in described - there if name not in sources] == []


def test_columns_of_the_outbox(database):
    protocol = text_of(TOP / "docs/reference/protocol.md")
    part = protocol[protocol.index("## 2.1 "):protocol.index("## 2.2 ")]
    described = {name for cell in re.findall(r"^\| (`[^|]*) \|", part, re.M) for name in re.findall(r"`(\w+)`", cell)}
    there = {name for (name,) in database.sql("SELECT attname FROM pg_attribute WHERE attrelid = 'acemq.outbox'::regclass AND attnum > 0")}
    assert there == described


def test_every_sqlstate_of_ours_is_described():
    used = re.findall(r"MAKE_SQLSTATE\('A', 'Q', '(\d)', '(\d)', '(\d)'\)", text_of(TOP / "core/base/acemq.h"))
    assert used
    assert {"AQ" + "".join(digits) for digits in used} <= set(re.findall(r"AQ\d{3}", section("SQLSTATEs")))


def server_headers():
    pg_config = os.environ.get("PG_CONFIG", "pg_config")
    return subprocess.run([pg_config, "--includedir-server"], check=True, capture_output=True, text=True).stdout.strip()


def sqlstates():
    """What the names of SQLSTATEs stand for, as the server's headers say."""
    header = pathlib.Path(server_headers()) / "utils" / "errcodes.h"
    found = re.findall(r"#define (ERRCODE_\w+)\s+MAKE_SQLSTATE\((.*?)\)", header.read_text(encoding="ascii"))
    return {name: "".join(re.findall(r"'(.)'", code)) for name, code in found}


def test_every_sqlstate_that_is_used_is_described():
    names = sqlstates()
    assert len(names) > 100
    described = set(re.findall(r"\w+", " ".join(re.findall(r"^\| ([^|]*) \|", manual(), re.M))))
    for path in files("core/**/*.c", "src/**/*.c"):
        for name in re.findall(r"errcode\((ERRCODE_\w+)\)", text_of(path)):
            assert names.get(name, "AQ001") in described, f"{path.name}: {name} is {names[name]}"


# ---- messages ----


# All messages that begin so have one cause, and share an entry.
FAMILIES = ("the broker delivered ", "the broker sends ", "the broker sent ", "acemq.password_file ")


def test_every_message_is_described():
    """`...` in the page stands for what varies, and so may what it varies to."""
    spans = re.findall(r"`([^`\n]+)`", manual())
    missing = []
    for message, file in messages():
        message = next((start + "..." for start in FAMILIES if message.startswith(start)), message)
        pattern = ".*".join(re.escape(piece) for piece in message.split(VARIES))
        if not any(re.fullmatch(pattern + "(: .*)?", span) for span in spans):
            missing.append(f"{file}: {message}")
    assert not missing, "\n".join(["neither with a hint nor in the manual:", *missing])


def test_the_functions_that_take_messages_exist():
    """A renamed one would take its messages out of the check above."""
    sources = "".join(map(text_of, files("core/**/*.c", "src/**/*.c", "bgworker/**/*.c")))
    assert [name for name in CALLS if not re.search(rf"\b{name}\(", sources)] == []


def test_errors_about_arguments_say_what_to_do():
    names = sqlstates()
    bare = []
    for path in files("core/**/*.c", "src/**/*.c"):
        for error in errors_of(path):
            state = names.get((re.findall(r"ERRCODE_\w+", error) or [""])[0], "")
            if state.startswith("22") and "errhint" not in error:
                bare.append(f"{path.name}: {' '.join(error.split())}")
    assert not bare, "\n".join(bare)


def test_every_check_of_the_doctor_is_described(database):
    there = {name for (name,) in database.sql('SELECT "check" FROM acemq.doctor()')}
    assert there and not (there | checks_of_the_doctor()) - first_cells()


# ---- links ----


def anchor(heading):
    text = re.sub(r"[`*]", "", heading.strip().lower())
    return re.sub(r"[^\w\- ]", "", text).replace(" ", "-")


def anchors(page):
    return {anchor(heading) for heading in re.findall(r"^#{1,6} (.*)$", prose(page), re.M)}


@pytest.mark.parametrize("page", [*PAGES, TOP / "CHANGELOG.md"], ids=name_of)
def test_links(page):
    wrong = []
    for target in re.findall(r"\]\(([^)\s]+)\)", prose(page)):
        if re.match(r"[a-z]+:", target):
            continue
        path, _, place = target.partition("#")
        other = (page.parent / path).resolve() if path else page
        if not other.exists() or (place and place not in anchors(other)):
            wrong.append(target)
    assert not wrong


@pytest.mark.parametrize("page", files("docs/guarantees.md", "docs/*/*.md"), ids=name_of)
def test_every_page_is_in_the_index(page):
    assert f"]({page.relative_to(TOP / 'docs')})" in text_of(TOP / "docs/README.md")


def test_paths_that_the_tree_names():
    """Hints, alerts, comments and tests name pages. Released files cannot change, so they are left out."""
    released = "test/release/dumps/"
    folders = "bgworker core debian dev docker docs managed monitoring sql src test".split()
    sources = files("*", *(f"{folder}/**/*" for folder in folders))
    named = set()
    for path in sources:
        if path.is_file() and not name_of(path).startswith(released) and path.suffix not in (".o", ".bc", ".pyc", ".so"):
            text = path.read_text(encoding="utf-8", errors="replace")
            if "\0" not in text and not re.fullmatch(r"(sql/)?acemq[^/]*\.sql", name_of(path)):
                named |= {(name_of(path), *found) for found in re.findall(r"\b(docs/[\w/-]+\.md)(?:#([\w-]+))?", text)}
    assert len(named) > 30
    assert [(source, page, place) for source, page, place in sorted(named)
            if not (TOP / page).exists() or (place and place not in anchors(TOP / page))] == []


# ---- names in the code ----


@pytest.mark.parametrize("page", [TOP / "docs/internals/code.md", TOP / "bgworker/README.md", TOP / "core/README.md",
                                  TOP / "sql/README.md", TOP / "CONTRIBUTING.md", TOP / "dev/README.md",
                                  TOP / "managed/README.md", TOP / "docs/internals/fence.md",
                                  TOP / "docs/internals/held-keys.md", TOP / "docs/internals/json-schemas.md"],
                         ids=name_of)
def test_files_and_functions_that_it_names(page):
    """A path is there; a function is in one of the files that its line names."""
    sources = files("*.md", "[a-z]*/**/*.*")
    for line in prose(page).splitlines():
        named = [path for path in re.findall(r"`((?:[\w.]+/)*[\w.]+\.(?:c|h|sql|py|md))`", line)]
        paths = [next((path for path in sources if str(path).endswith("/" + name)), None) for name in named]
        assert None not in paths, f"{named}: {line}"
        for function in re.findall(r"`(\w+)\(\)`", line):
            defined = rf"^(?:def )?{function}\(|FUNCTION acemq\.{function}\(|\b(?:acemq_)?{function}\(PG_FUNCTION_ARGS\)"
            assert any(re.search(defined, text_of(path), re.M) for path in paths) or not paths, f"{function}: {line}"


def test_every_folder_is_named():
    """So that a new one gets its line in the page for the newcomer."""
    described = "".join(map(text_of, files("docs/internals/code.md", "core/README.md", "managed/README.md")))
    sources = files("core/*/*.[ch]", "src/*/*.c", "bgworker/*/*.c", "managed/*/*.c")
    folders = {name_of(path.parent) for path in sources}
    assert [name for name in sorted(folders) if f"`{name}`" not in described] == []


def test_blocks_are_closed():
    assert all(blocks(page) is not None for page in PAGES)


def test_every_page_of_a_feature_says_which_install_it_is_for():
    """test_examples.py holds the page's SQL to that answer."""
    beginning = r"# .+\n\n\*Managed servers: (yes|no|in part)\b[^*]*\.\*\n"
    pages = files(*(f"docs/{folder}/*.md" for folder in FEATURES))
    assert [name_of(page) for page in pages if not re.match(beginning, text_of(page))] == []


def test_no_example_casts_a_parameter_straight_to_json():
    """Postgres.js would encode its string again, as test/drivers shows."""
    assert [(name_of(page), block.line) for page in PAGES for block in blocks(page)
            if re.search(r"\$(\d+|\{.*?\})::json", "\n".join(block.lines))] == []
