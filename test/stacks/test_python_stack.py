"""What docs/stacks/python.md promises beyond the shared tests."""

import json

import pytest

from cluster import fetch
from consuming import call
from manual import printed_files
from stack_python import PAGE, django_migration, set_up_alembic, set_up_django, set_up_fastapi
from stacks import TABLES, Project

pytestmark = pytest.mark.long_only


@pytest.mark.parametrize("driver", ["psycopg", "asyncpg"])
def test_the_endpoint_gives_a_repeated_request_its_first_answer(sales, tmp_path, driver):
    project = Project(tmp_path)
    project.connect(sales)
    set_up_fastapi(project, driver)
    rival = sales.connect()
    fetch(rival, "SELECT acemq.idempotency_claim(%s)", ("place:'7':busy",))
    project.write({"main.py": """
        import asyncio
        from client import post
        async def main():
            burst = await asyncio.gather(*(post(f"k{n // 6}", n // 6) for n in range(60)))
            repeats = {await post(f"k{n}", n) for n in range(10)}
            assert {answer for answer in burst if answer[0] != 409} == repeats, burst
            assert [status for status, _ in repeats] == [201] * 10
            assert (await post("busy", 1))[0] == 409
            refused = [await post("k1", 2), await post("", 1), await post("naive", 1, due="2040-01-15T12:00")]
            assert [status for status, _ in refused] == [422] * 3, refused
            assert await post("b:c", 50, user="a") != await post("c", 50, user="a:b")
        asyncio.run(main())
    """})
    project.run("python3 main.py")
    rival.close()
    call(sales, "outbox_sweep", "60 s")
    sent = sorted(tuple(json.loads(message.body).values()) for message in sales.vhost.drain("billing"))
    assert sent == sales.sql("TABLE sales ORDER BY id")
    assert sorted(total for _, total, _ in sent) == [*range(10), 50, 50]


@pytest.fixture
def django(project):
    set_up_django(project)
    project.write({"db/2.sql": TABLES, **django_migration(project, 2, TABLES)})
    return project


def run_in_django(project, code, succeeds=True):
    project.write({"snippet.py": code})
    return project.run("python3 manage.py shell -c 'import snippet'", succeeds)


def test_the_hook_of_django_leaves_its_callers_transaction_open(django, shop):
    run_in_django(django, """
        from django.core.management import call_command
        from django.db import transaction
        from django.utils import timezone
        from shop.sales import place
        call_command("migrate")
        with transaction.atomic():
            place(10, timezone.now())
            call_command("migrate")
            transaction.set_rollback(True)
    """)
    assert shop.sql("TABLE sales") == shop.sql("TABLE acemq.outbox") == []


def test_the_hook_of_django_says_when_it_skips_the_definitions(django, shop):
    assert "skipped until all migrations" in django.run("python3 manage.py migrate shop 0001")
    django.run("python3 manage.py migrate shop zero")
    assert call(shop, "version")
    assert "definitions skipped" in run_in_django(django, """
        from django.core.management import call_command
        from django.db import connection
        connection.schema_name = "acme"  # as django-tenants does
        call_command("migrate")
    """)
    assert "definitions skipped" in django.run("python3 manage.py migrate --settings routed")
    assert shop.sql("SELECT name FROM acemq.consumers") == []
    assert "skipped" not in django.run("python3 manage.py migrate --settings routed --database other")
    assert shop.sql("SELECT name FROM acemq.consumers") == [("billing",)]


def test_django_refuses_a_naive_time(django):
    code = "import datetime, shop.sales; shop.sales.place(10, datetime.datetime.now())"
    assert "due needs a time zone" in run_in_django(django, code, succeeds=False)


@pytest.mark.parametrize("option", ["--migrations", "--no-migrations"])
def test_pytest_django(django, option):
    if option == "--no-migrations":
        django.write({"db/handlers.sql": TABLES.partition(";")[2], **printed_files(PAGE, "conftest.py")})
    assert "1 passed" in django.run(f"env -u PYTEST_XDIST_WORKER python3 -m pytest {option} shop/tests.py")


def test_a_downgrade_of_alembic_keeps_unsent_messages(project, shop):
    set_up_alembic(project, "psycopg2")
    project.run("alembic upgrade head")
    call(shop, "schedule_in", "1 day", "", "reminders", "{}")
    project.run("alembic downgrade base && alembic upgrade head")
    assert shop.value("SELECT count(*) FROM acemq.outbox_pending") == 1
