"""The command of schemas.md registers a file however it was saved."""

import json
import os
import subprocess

import pytest

from pages import program

pytestmark = pytest.mark.both_installs


def test_the_pipeline_and_the_application_register_one_file(module_db, tmp_path):
    def run_pipeline():
        cluster, script = module_db.cluster, program("schemas.md", "sh", "order.json")
        return subprocess.run(["sh", "-c", script], cwd=tmp_path, env=dict(
            cluster.environment(), PATH=f"{cluster.bin}:{os.defpath}", DIRECT_DATABASE_URL=module_db.name,
            PGCLIENTENCODING="LATIN1")).returncode

    text = json.dumps({"title": "l'é `x` :y \\ $z"}, indent=2, ensure_ascii=False) + "\n"
    assert run_pipeline() != 0  # The file is missing.
    for encoding, newline in ("utf-16", "\r\n"), ("cp1252", "\n"), ("utf-8-sig", "\r\n"), ("utf-8", "\n"):
        (tmp_path / "order.json").write_text(text, encoding, newline=newline)
        assert (run_pipeline() == 0) == encoding.startswith("utf-8")
    module_db.sql("SELECT acemq.schema_register_as('order.placed', 1, 'json-schema', %s)", (text,))
    assert module_db.sql("SELECT definition::json FROM acemq.schema_versions('order.placed')") == [(json.loads(text),)]
