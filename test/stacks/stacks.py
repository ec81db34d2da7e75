"""What a module stack_NAME.py tells the shared tests about the recipes on its page."""

import dataclasses
import importlib
import os
import pathlib
import textwrap
from collections.abc import Callable

import pins
from manual import DOCS, code_block, printed_files

GENERAL_PAGE = "deploys/migration-tools.md"
TABLES = code_block(GENERAL_PAGE, "sql", containing="CREATE TABLE sales")
SHARED_FILES = printed_files(GENERAL_PAGE, "db/acemq_definitions.sql", "db/acemq_reset.sql")
RESET = code_block(GENERAL_PAGE, "sh", "Reset a development database")
PROGRAMS = DOCS.parent / "examples/consumers"
ENDPOINTS = DOCS.parent / "examples/endpoints"
PASSWORD = "never-printed"


class Project:
    """An application's directory, and the variables of its commands."""

    def __init__(self, directory):
        self.directory = pathlib.Path(directory)
        self.environment = {"PATH": os.environ["PATH"]}

    def write(self, files):
        """A text that begins with a line break is dedented."""
        for name, text in files.items():
            path = self.directory / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(textwrap.dedent(text).lstrip() if text.startswith("\n") else text, encoding="utf-8")
            path.chmod(0o755)

    def read(self, name):
        return (self.directory / name).read_text(encoding="utf-8")

    def use(self, installed):
        """Let the commands find what a function of pins.py has installed.  Returns its directory."""
        path = installed.environment["PATH"].removesuffix(os.environ["PATH"]) + self.environment["PATH"]
        self.environment.update(installed.environment, PATH=path)
        if (installed.directory / "node_modules").exists():
            (self.directory / "node_modules").symlink_to(installed.directory / "node_modules")
        return installed.directory

    def connect(self, db, role="shop", port=None):
        """Let the commands log in over TCP."""
        port = port or db.cluster.port
        server = f"127.0.0.1:{port}"
        url = f"postgresql://{role}:{PASSWORD}@{server}/%s?sslmode=disable"
        self.environment.update(
            PATH=f"{db.cluster.bin}:{self.environment['PATH']}", PGHOST="127.0.0.1", PGPORT=str(port),
            PGDATABASE=db.name, PGUSER=role, PGPASSWORD=PASSWORD, JDBC_URL=f"jdbc:postgresql://{server}/{db.name}",
            DATABASE_URL=url % db.name, TEST_DATABASE_URL=url % "shop_test")

    def run(self, commands, succeeds=True):
        output = pins.shell(commands, self.directory, self.environment, succeeds)
        assert PASSWORD not in output, output[-6000:]
        return output


@dataclasses.dataclass(frozen=True)
class Orm:
    """A recipe that writes a sale and its message.  test_orms.py says what the program around it does."""

    name: str
    recipe: str  # as printed
    moved_out: Callable[[str], str]  # edits it, so that outbox_add runs after the commit or on another connection
    build: Callable[[Project, str], str]  # makes a program around a recipe, and returns the command that runs it


@dataclasses.dataclass(frozen=True)
class Tool:
    """The recipe for a migration tool."""

    name: str
    set_up: Callable[[Project], None]  # makes the project, whose migration 1 installs db/acemq_install.sql
    migration: Callable[[Project, int, str], dict]  # the files to write for the migration with this number and SQL
    deploy: str  # commands that migrate, run the definitions and call topology_wait
    reset: str  # commands that empty the database, which a deploy follows
    roll_back: str = ""  # commands for the previous commit, if they are not those of a deploy
    test_database: str = ""  # commands that leave the database shop_test, with the definitions
    takes_template: bool = True  # whether they copy TEST_TEMPLATE, and so need no superuser
    definitions: str = "db/acemq_definitions.sql"  # where the tool reads them
    at_start: bool = False  # whether an instance may run it when it starts, and so needs deploy_try_begin
    prints: tuple = ("changes", "warnings", "hints")  # what it shows of a deploy that succeeds


@dataclasses.dataclass(frozen=True)
class Consumer:
    """A program of examples/consumers."""

    name: str
    page: str  # which prints its handler
    file: str
    build: Callable[[Project, str], str]  # shortens the delays of a source, and returns the command that runs it
    pause: tuple[str, str]  # a text of the handler, and a statement to put before it, which sleeps %d s for the total 0
    lint: Callable[[Project], None] | None = None  # checks a copy of its folder; not repeated for a second driver

    @property
    def source(self):
        return (PROGRAMS / self.file).read_text(encoding="utf-8")


@dataclasses.dataclass(frozen=True)
class Route:
    """A folder of examples/endpoints."""

    name: str
    page: str  # which links to it
    folder: str
    build: Callable[[Project], str]  # makes an application of the folder's files, and returns a command to serve $PORT
    swallow: tuple[str, str]  # a text of the handler, and code to put before it, which hides an error for the total -1
    # Code for that place, which throws what the correlation id names, as test_endpoint_routes.py says.  None if the
    # stack's own file tests that.
    throws: str | None
    lint: Callable[[Project], None] | None = None  # checks a copy of its folder; not repeated for a second driver
    statuses: tuple[str, str] = "", ""  # a text of the program, and code to put before it, which gives errors statuses
    in_gate: bool = False

    @property
    def files(self) -> dict[str, str]:
        paths = sorted(filter(pathlib.Path.is_file, (ENDPOINTS / self.folder).iterdir()))
        return {path.name: path.read_text(encoding="utf-8") for path in paths}


@dataclasses.dataclass(frozen=True)
class Sender:
    """A page's recipes that place and change a sale.

    The program around them reads lines with a sale's id and an amount, where the id 0 places a new sale.  It answers
    each with "done", or with "failed" and the error.
    """

    consumer: Consumer | Route
    recipes: str  # as printed
    build: Callable[[Project, str], str]  # makes that program, and returns the command that runs it
    unlocked: tuple  # a text of the recipes, and a replacement with which they use values from before the lock


def cases(kind):
    """The ORMS, TOOLS, CONSUMERS, ROUTES or SENDERS of all stacks."""
    modules = [importlib.import_module(path.stem) for path in sorted(pathlib.Path(__file__).parent.glob("stack_*.py"))]
    return [case for module in modules for case in getattr(module, kind, [])]
