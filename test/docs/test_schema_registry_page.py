"""The manual's generators write schemas that its deploy registers, release after release."""

import pytest

import pins
from consuming import call
from failures import error_of
from manual import code_block, edited, printed_files

pytestmark = [pytest.mark.both_installs, pytest.mark.long_only]

PAGE = "registry/schemas.md"


@pytest.mark.parametrize("install_libraries, command, page, name", [
    (pins.python, "python3", "stacks/python.md", "schemas.py"),
    (pins.npm, "node", "stacks/typescript.md", "schemas.mjs")], ids=["pydantic", "zod"])
def test_generated_schemas_survive_a_corrected_docstring(offline, tmp_path, install_libraries, command, page, name):
    libraries = install_libraries()
    files = printed_files(page, name) | printed_files(PAGE, "db/acemq_definitions.sql")
    (tmp_path / "db").mkdir()
    (tmp_path / "db/acemq_definitions.sql").write_text(files["db/acemq_definitions.sql"])
    (tmp_path / "node_modules").symlink_to(libraries.directory / "node_modules")
    environment = {**libraries.environment, **offline.cluster.environment(offline.name),
                   "DIRECT_DATABASE_URL": offline.name}
    run_deploy = code_block(PAGE, "sh", containing="shop.schemas")

    for program in files[name], edited(files[name], "A payment has arrived.", "The customer's payment is there."):
        (tmp_path / name).write_text(program)
        pins.shell(f"{command} {name} > db/schemas.json\n{run_deploy}", tmp_path, environment)
        assert offline.sql("SELECT subject, schema_version FROM acemq.schema_registry ORDER BY id") == [
            ("order.paid", 1), ("order.paid", 2)]

    call(offline, "outbox_add", "shop", "order.paid", '{"id": 1, "cents": 5, "coupon": "A"}', version=2)
    assert offline.sql("SELECT headers FROM acemq.outbox") == [(None,)]
    assert error_of(call, offline, "outbox_add", "shop", "order.paid", '{"id": 1, "cents": 0.5}').pgcode == "22023"
    assert error_of(offline.sql, files["db/acemq_definitions.sql"]).pgcode == "42704"
