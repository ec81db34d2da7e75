"""dev/check-layers and dev/lint report each kind of violation, planted in a copy of the tree."""

import pathlib
import shutil
import subprocess

import pytest

TOP = pathlib.Path(__file__).resolve().parents[2]


@pytest.fixture
def tree(tmp_path):
    for name in ("core", "src", "bgworker", "managed", "dev", "sql"):
        shutil.copytree(TOP / name, tmp_path / name, ignore=shutil.ignore_patterns("*.o", "*.bc"))
    for name in (".clang-format", ".clang-tidy", "setup.cfg"):
        shutil.copy(TOP / name, tmp_path)
    return tmp_path


def complaints(tree, *command):
    done = subprocess.run(command, cwd=tree, capture_output=True, text=True, check=False)
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stdout


VIOLATIONS = [
    ("core/amqp", '#include "process/wait.h"', "may not use bgworker/process/wait.h"),
    ("src/config", '#  include "amqp/broker.h"', "may not use core/amqp/broker.h"),
    ("src", '#include "../bgworker/process/wait.h"', "may not use bgworker/process/wait.h"),
    ("bgworker/launcher", '#include "amqp/broker.h"', "may not use core/amqp/broker.h"),
    ("bgworker/process", '#include "link/link.h"', "may not use core/link/link.h"),
    ("bgworker/housekeeping", '#include "link/link.h"', "may not use core/link/link.h"),
    ("core/link", '#include "amqp/rabbit.h"', "API is broker.h"),
    ("core/scheduler", '#include "amqp/../amqp/rabbit.h"', "API is broker.h"),
    ("core/amqp", "#include <amqp_ssl_socket.h>", "librabbitmq"),
    ("src/config", "#include <rabbitmq-c/amqp.h>", "librabbitmq"),
    ("bgworker/process", '#include "amqp.h"', "librabbitmq"),
    ("core/amqp", '#include "executor/spi.h"', "does not access the database"),
    ("core/amqp", '#include "catalog/pg_type.h"', "does not access the database"),
    ("core/scheduler", '#include "executor/spi.h"', "does not access the database"),
    ("core/scheduler", '#include "process/db.h"', "does not access the database"),
    ("bgworker/process", "#if PG_VERSION_NUM >= 160000", "compat.h"),
    ("core/wire", '#include "wire/header_json.h"', "may not use src/wire/header_json.h"),
    ("core/receiver", '#include "jobs/job_pipe.h"', "may not use bgworker/jobs/job_pipe.h"),
    ("core/receiver", '#include "../../managed/db/database.h"', "may not use managed/db/database.h"),
    ("managed", '#include "config/guc.h"', "may not use src/config/guc.h"),
    ("managed/db", '#include "send/sender.h"', "may not use managed/send/sender.h"),
    ("managed/consumer", '#include "endpoint/endpoint_http.h"', "may not use managed/endpoint/endpoint_http.h"),
    ("managed/handler", '#include "../service.h"', "may not use managed/service.h"),
    ("core/verdict", "SPI_connect();", "acemq-relay links this file too"),
    ("core/host", "/* Implemented by managed/main.c. */", "must name its two implementations"),
]


def test_forbidden_includes(tree):
    for number, (folder, line, _) in enumerate(VIOLATIONS):
        (tree / folder / f"planted{number}.c").write_text(line + "\n")
    said = complaints(tree, "dev/check-layers").splitlines()
    for number, (folder, line, reason) in enumerate(VIOLATIONS):
        assert any(f"planted{number}.c" in problem and reason in problem for problem in said), (folder, line)


def test_moved_folder(tree):
    (tree / "core/scheduler").rename(tree / "core/timer")
    said = complaints(tree, "dev/check-layers")
    assert "core/timer is missing from the table" in said
    for pattern in ("scheduler", "core/scheduler", "core/scheduler/"):
        assert f"\n{pattern} in dev/check-layers matches no file" in said


def test_layers_of_the_sql(tree):
    def plant(name, text):
        (tree / "sql" / name).write_text(text)

    plant("common/outbox/up.sql", "SELECT acemq.consumer_pause('c'), acemq._open_deploy();\n")
    plant("common/outbox/hint.sql", "-- acemq.doctor() isn't\nSELECT 'See acemq.doctor().', acemq._require();\n")
    plant("plain/registry/twin.sql", "CREATE OR REPLACE FUNCTION acemq.avro_bundle() RETURNS void;\n")
    plant("common/stray.sql", "")
    plant("common/outbox/past.sql", "-- As before 4.0.0.  10.4.0.0 is an address.\nSELECT acemq._cause(NULL, error);\n")
    plant("tables/outbox/dated.sql", "COMMENT ON TABLE t IS 'since 0.1.0, for host 10.4.0.0';\n")
    plant("upgrade/migrations/unnumbered.sql", "")
    plant("tables/outbox/more.sql", "-- For a query.\nCREATE INDEX needed ON t (a);\nCREATE INDEX idle ON t (b);\n")
    said = complaints(tree, "dev/check-layers")
    assert "up.sql: outbox may not use consumer_pause of consumer" in said
    assert "up.sql: outbox may not use _open_deploy of deploy" in said
    assert "twin.sql: avro_bundle must have the same relative path as in sql/extension/registry/avro.sql" in said
    assert "stray.sql: no script has this file" in said
    assert "unnumbered.sql: no script has this file" in said
    assert "more.sql: a comment above idle must say which query needs it" in said
    assert "past.sql: only sql/upgrade may name release 4.0.0" in said
    assert "dated.sql: only sql/upgrade may name release 0.1.0" in said
    assert "past.sql: _cause is for earlier releases" in said
    assert said.endswith(", 9 problems\n")


def build_only(tree, calls):
    """Replace the C files by these.  Each defines a function of its own name, which calls another."""
    for source in list(tree.rglob("*.c")):
        source.unlink()
    for name, callee in calls.items():
        path = tree / name
        path.write_text(f"void {callee}(void); void {path.stem}(void) {{ {callee}(); }}\n")
        subprocess.run(["gcc", "-c", path.name], cwd=path.parent, check=True)


def test_call_cycle(tree):
    build_only(tree, {"bgworker/a.c": "b", "core/link/b.c": "c", "bgworker/c.c": "a", "bgworker/d.c": "a"})
    said = complaints(tree, "dev/check-layers", "--calls")
    assert said.count("call cycle") == 3
    assert "bgworker/c.c uses a of bgworker/a.c" in said


def test_call_cycle_through_the_program(tree):
    build_only(tree, {"managed/send/a.c": "fence_state", "managed/db/fence_state.c": "b", "core/link/b.c": "a",
                      "core/amqp/c.c": "d", "core/amqp/d.c": "c"})
    said = complaints(tree, "dev/check-layers", "--calls")
    assert "managed/send/a.c uses fence_state of managed/db/fence_state.c" in said
    assert "core/amqp/c.c" not in said


def test_call_of_a_host_without_an_interface(tree):
    build_only(tree, {"core/link/one.c": "back_door", "managed/back_door.c": "other",
                      "core/link/two.c": "fence_may_run", "managed/fence_may_run.c": "other"})
    said = complaints(tree, "dev/check-layers", "--calls")
    assert "core/link/one.c: back_door comes from the host" in said
    assert "fence_may_run" not in said


@pytest.mark.long_only
@pytest.mark.parametrize("name, text, complaint", [
    ("src/planted.c", "int f(void) { int *p = 0; return *p; }\n", "NullDereference"),
    ("dev/planted.py", "import os\n", "F401"),
    ("dev/planted.py", "def f(x):\n    return x\n", "no-untyped-def"),
    ("dev/planted", "#!/bin/sh\nls $1\n", "SC2086"),
    ("managed/console/web/planted.js", "export const same = 1 == 1;\n", "eqeqeq"),
    ("managed/console/web/planted.js", "/** @type {number} */\nexport const count = \"1\";\n", "TS2322"),
], ids=["clang-tidy", "flake8", "mypy", "shellcheck", "eslint", "tsc"])
def test_new_files_are_linted(tree, name, text, complaint):
    (tree / "test").symlink_to(TOP / "test")
    (tree / name).write_text(text)
    assert complaint in complaints(tree, "dev/lint", name)
