"""The projects around the recipes of docs/stacks/python.md."""

import dataclasses
import functools
import textwrap

import pins
from manual import code_block, edited, printed_files
from stacks import RESET, Orm, Route, Sender, Tool

PAGE = "stacks/python.md"

# ---- Django ----

DJANGO = {
    "manage.py": """
        from django.core.management import execute_from_command_line
        execute_from_command_line()
    """,
    "settings.py": """
        import os
        from pathlib import Path
        BASE_DIR = Path(__file__).parent
        SECRET_KEY = "test"
        INSTALLED_APPS = ["shop"]
        DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
        DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"],
                                 "PASSWORD": os.environ["PGPASSWORD"],
                                 "TEST": {"NAME": "shop_test", "TEMPLATE": os.environ.get("TEST_TEMPLATE")}}}
    """,
    # Two aliases are two connections, even to one database.
    "routed.py": """
        from settings import *
        class Router:
            def db_for_write(self, model, **hints):
                return "other"
            def allow_migrate(self, alias, app, **hints):
                return alias == "other"
        DATABASES["other"] = dict(DATABASES["default"])
        DATABASE_ROUTERS = [Router()]
    """,
    "shop/__init__.py": "",
    "shop/migrations/__init__.py": "",
    "shop/models.py": """
        from django.db import models
        class Sale(models.Model):
            total = models.IntegerField()
            revision = models.IntegerField(default=1)
            class Meta:
                db_table = "sales"
    """,
    "shop/test_sending.py": """
        from django.db import connection
        from django.test import TestCase
        class Sending(TestCase):
            def test_it(self):
                with connection.cursor() as cursor:
                    cursor.execute("SELECT acemq.outbox_add('orders', 'order.placed', '[1]')")
                    cursor.execute("SELECT payload::text FROM acemq.test_messages()")
                    self.assertEqual(cursor.fetchall(), [("[1]",)])
    """,
    "main.py": """
        from datetime import datetime
        import django
        django.setup()
        from shop.sales import place
        for total in 10, 20, 30, 40:
            try:
                place(total, datetime.fromisoformat("2040-01-15T21:00+09:00"))
            except Exception as error:
                print("failed", total, repr(error))
    """,
}


def set_up_django(project, driver="psycopg"):
    project.use(pins.python())
    project.environment["DJANGO_SETTINGS_MODULE"] = "settings"
    project.write(DJANGO)
    project.write(printed_files(PAGE, "shop/migrations/0001_acemq.py", "shop/apps.py", "shop/sales.py",
                                "shop/tests.py"))
    if driver == "psycopg2":
        project.write({"psycopg.py": "raise ImportError"})


def django_migration(project, number, sql):
    return {f"shop/migrations/000{number}_acemq.py": f"""
        from pathlib import Path
        from django.db import migrations
        class Migration(migrations.Migration):
            dependencies = [("shop", "000{number - 1}_acemq")]
            operations = [migrations.RunSQL([Path("db/{number}.sql").read_text()])]
    """}


def django(name, driver="psycopg", settings="settings"):
    def build(project, recipe):
        set_up_django(project, driver)
        project.write({"shop/sales.py": recipe + "        1 / (total - 40)\n"})
        return f"DJANGO_SETTINGS_MODULE={settings} python3 main.py"

    def after_the_block(recipe):
        add = '        cursor.execute("SELECT acemq.outbox_add'
        return edited(recipe, add, "    with connections[alias].cursor() as cursor:\n" + add)

    return Orm(name, code_block(PAGE, containing="# shop/sales.py"), after_the_block, build)


# ---- SQLAlchemy, FastAPI and Alembic ----

FASTAPI = {
    "shop.py": """
        import os
        from fastapi import Header
        from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
        from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column
        Session = async_sessionmaker(create_async_engine(f"postgresql+{os.environ['DRIVER']}://"))
        class Base(DeclarativeBase):
            pass
        class Sale(Base):
            __tablename__ = "sales"
            id: Mapped[int] = mapped_column(primary_key=True)
            total: Mapped[int]
            revision: Mapped[int] = mapped_column(default=1)
        def user_id(user: str = Header()):
            return user
    """,
    "client.py": """
        import httpx
        from api import app
        client = httpx.AsyncClient(transport=httpx.ASGITransport(app, raise_app_exceptions=False))
        async def post(key, total, user="7", due="2040-01-15T21:00+09:00"):
            answer = await client.post("http://localhost/sales", json={"total": total, "due": due},
                                       headers={"Idempotency-Key": key, "User": user})
            return answer.status_code, answer.text
    """,
    "main.py": """
        import asyncio
        from client import post
        async def main():
            for total in 10, 20, 30, 40:
                status, _ = await post(str(total), total)
                print({201: "placed", 500: "failed"}[status], total)
        asyncio.run(main())
    """,
}

ALEMBIC = {
    "alembic.ini": """
        [alembic]
        script_location = migrations
    """,
    "migrations/env.py": """
        import asyncio, os
        from alembic import context
        from sqlalchemy import create_engine
        from sqlalchemy.ext.asyncio import create_async_engine
        url = os.environ["DATABASE_URL"]
        def migrate(connection):
            context.configure(connection=connection)
            with context.begin_transaction():
                context.run_migrations()
        async def main():
            async with create_async_engine(url).connect() as connection:
                await connection.run_sync(migrate)
        if "+asyncpg" in url:
            asyncio.run(main())
        else:
            migrate(create_engine(url).connect())
    """,
}


def set_up_fastapi(project, driver):
    project.use(pins.python())
    project.environment["DRIVER"] = driver
    project.write(FASTAPI | printed_files(PAGE, "api.py"))


def sqlalchemy(driver):
    def build(project, recipe):
        set_up_fastapi(project, driver)
        project.write({"api.py": edited(recipe, "    return ", "        1 / (order.total - 40)\n    return ")})
        return "python3 main.py"

    def in_another_session(recipe):
        add = 'execute(text("SELECT acemq.outbox_add'
        return edited(recipe, f"await db.{add}", f"async with Session.begin() as other: await other.{add}")

    return Orm(f"SQLAlchemy-{driver}", code_block(PAGE, containing="# api.py"), in_another_session, build)


def set_up_alembic(project, driver="psycopg"):
    project.use(pins.python())
    project.write(ALEMBIC | printed_files(PAGE, "migrations/versions/0001_acemq.py"))
    for name in "DATABASE_URL", "TEST_DATABASE_URL":
        project.environment[name] = project.environment[name].replace("://", f"+{driver}://").partition("?")[0]


def alembic_migration(project, number, sql):
    statements = sql.split(";\n") if sql.startswith("CREATE") else [sql]  # asyncpg takes one at a time
    return {f"migrations/versions/000{number}.py": f"""
        from alembic import op
        revision = "000{number}"
        down_revision = "000{number - 1}"
        def upgrade():
            for statement in filter(None, {statements!r}):
                op.execute(statement)
    """}


def alembic(driver):
    return Tool(f"Alembic-{driver}", functools.partial(set_up_alembic, driver=driver), alembic_migration,
                code_block(PAGE, "sh", "Alembic"), RESET, test_database=code_block(PAGE, "sh", "Test"))


MIGRATE = Tool("Django", set_up_django, django_migration, code_block(PAGE, "sh", "Django"), RESET,
               test_database="python3 manage.py test --keepdb")

ORMS = [django("Django"), django("Django-psycopg2", driver="psycopg2"), django("Django-router", settings="routed"),
        sqlalchemy("psycopg"), sqlalchemy("asyncpg")]
TOOLS = [dataclasses.replace(MIGRATE, at_start=True),
         dataclasses.replace(MIGRATE, name="Django-psycopg2", set_up=lambda p: set_up_django(p, "psycopg2")),
         alembic("psycopg"), alembic("asyncpg")]

# ---- a row's changes ----


def build_django_writer(project, recipes):
    set_up_django(project)
    project.write({"shop/sales.py": recipes, "main.py": """
        import datetime, sys, django
        django.setup()
        from shop.sales import Sale, add_to_total, place
        due = datetime.datetime.fromisoformat("2040-01-15T21:00+09:00")
        for line in sys.stdin:
            sale, amount = map(int, line.split())
            try:
                add_to_total(sale, amount) if sale else place(amount, due)
                print("done")
            except Sale.DoesNotExist:
                print("failed")
    """})
    return "python3 -u main.py"


def build_sqlalchemy_writer(project, recipes):
    set_up_fastapi(project, "asyncpg")
    project.write({"api.py": recipes, "main.py": """
        import asyncio, sys, uuid
        from sqlalchemy.exc import NoResultFound
        from api import Session, add_to_total
        from client import post
        async def main():
            for line in sys.stdin:
                sale, amount = map(int, line.split())
                try:
                    if sale:
                        async with Session.begin() as db:
                            await add_to_total(db, sale, amount)
                    else:
                        assert (await post(uuid.uuid4().hex, amount))[0] == 201
                    print("done")
                except NoResultFound:
                    print("failed")
        asyncio.run(main())
    """})
    return "python3 -u main.py"


def build_django_route(project, libraries=pins.python):
    project.use(libraries())
    project.write({**DJANGO, "served.py": """
        from settings import *
        ALLOWED_HOSTS = ["127.0.0.1"]
        ROOT_URLCONF = "shop.reports"
        MIDDLEWARE = ["django.middleware.common.CommonMiddleware", "django.middleware.csrf.CsrfViewMiddleware"]
        if __import__("django").VERSION >= (5, 1):
            INSTALLED_APPS += ["django.contrib.auth", "django.contrib.contenttypes"]
            MIDDLEWARE += ["django.contrib.sessions.middleware.SessionMiddleware",
                           "django.contrib.auth.middleware.AuthenticationMiddleware",
                           "django.contrib.auth.middleware.LoginRequiredMiddleware"]
        LOGGING = {"version": 1, "disable_existing_loggers": False,
                   "handlers": {"all": {"class": "logging.StreamHandler"}},
                   "root": {"handlers": ["all"], "level": "ERROR"}}
    """})
    project.run("mv endpoint.py reports.py shop")
    return ("DJANGO_SETTINGS_MODULE=served gunicorn --bind 127.0.0.1:$PORT --threads 16 --no-control-socket"
            " 'django.core.wsgi:get_wsgi_application()'")


def build_fastapi_route(project, driver="asyncpg"):
    project.use(pins.python())
    return f"DATABASE_URL=postgresql+{driver}:// uvicorn --port $PORT --no-access-log reports:app"


def lint(project):
    project.use(pins.python())
    project.run("flake8 --max-line-length 120")
    is_package = "from .endpoint" in project.read("reports.py")
    project.run("mkdir shop && mv *.py shop && mypy --strict -p shop" if is_package else "mypy --strict *.py")


THROWS = """\
from datetime import timedelta
match message["correlation_id"]:
    case "login" | "row" | "invalid" as kind:
        raise errors[kind](f"cause: {kind}")
    case "crash":
        raise ExceptionGroup("tasks have failed", [TypeError("cause: crash")])
    case "amounts":
        raise Rejected(" ".join(map(str, sale["amounts"])))
    case "envelope":
        raise Rejected("{id} {version} {type} {correlation_id}".format_map(message))
    case "rejected":
        raise Rejected("no such customer")
    case "unavailable":
        raise Unavailable("the provider is down", timedelta(seconds=29.5))
    case "postponed":
        raise Postponed("not yet", timedelta(days=1))
    case "overdue":
        raise Postponed("not yet", timedelta(seconds=-3))
"""
DJANGO_THROWS = textwrap.indent("""\
from django.core.exceptions import BadRequest, PermissionDenied
from django.http import Http404
from .endpoint import Postponed, Unavailable
errors = {"login": PermissionDenied, "row": Http404, "invalid": BadRequest}
""" + THROWS, " " * 8)
FASTAPI_THROWS = textwrap.indent("""\
from functools import partial
from fastapi import HTTPException
from endpoint import Postponed, Unavailable
errors = {kind: partial(HTTPException, status) for kind, status in [("login", 401), ("row", 404), ("invalid", 422)]}
""" + THROWS, " " * 4)

DJANGO_ROUTE = Route("Django", PAGE, "django", build_django_route, ("        receipt = ", """\
        if sale.get("total") == -1:
            with __import__("contextlib").suppress(Exception):
                cursor.execute("SELECT 1 / 0")
            return
"""), DJANGO_THROWS, lint)
FASTAPI_ROUTE = Route("FastAPI", PAGE, "fastapi", build_fastapi_route, ("    receipt = ", """\
    if sale.get("total") == -1:
        with __import__("contextlib").suppress(Exception):
            await db.execute(text("SELECT 1 / 0"))
        return
"""), FASTAPI_THROWS, lint)
ROUTES = [
    DJANGO_ROUTE, FASTAPI_ROUTE,
    dataclasses.replace(FASTAPI_ROUTE, name="FastAPI-psycopg", lint=None,
                        build=functools.partial(build_fastapi_route, driver="psycopg")),
    # With the tests' own libraries, the gate has nothing more to download.
    dataclasses.replace(DJANGO_ROUTE, name="Django-psycopg2", lint=None, in_gate=True,
                        build=functools.partial(build_django_route, libraries=pins.python_for_routes)),
]
SENDERS = [
    Sender(DJANGO_ROUTE,
           code_block(PAGE, containing="# shop/sales.py") + code_block(PAGE, containing="add_to_total(sale_id"),
           build_django_writer, (".select_for_update()", "")),
    Sender(FASTAPI_ROUTE, code_block(PAGE, containing="# api.py") + code_block(PAGE, containing="add_to_total(db"),
           build_sqlalchemy_writer, (", with_for_update=True", "")),
]
