"""Each target of the Dockerfile is built and runs the README's example; compose.yaml and the manual agree with them."""

import contextlib
import json
import os
import subprocess
import sys
import types
import urllib.parse

import psycopg2
import pytest

import processes
from checks import await_until
from cluster import bin_dir
from containers import PG_MAJOR, POSTGRES, TOP, Images, output_of
from endpoint_app import SECRET, App

sys.path.insert(0, str(TOP / "test/docs"))

from page_runner import creates_extension, run_block  # noqa: E402
from pages import blocks, is_run  # noqa: E402
from psql import Psql  # noqa: E402

pytestmark = [pytest.mark.long_only, pytest.mark.needs_root, pytest.mark.skipif(
    os.path.exists("/acemq-is-whole"), reason="cannot run in the chroots of dev/test --on")]

# With everything that a URL, a shell or printf could misread.
AWKWARD_PASSWORD = "p@:/%41\\n'\" $x é"


@pytest.fixture(scope="module")
def images():
    made = Images()
    made.make_stand_ins()
    return made


def load_yaml(text):
    import yaml  # installed only for --long
    return list(yaml.safe_load_all(text))


def manifest(wanted):
    """The YAML document of docs/operating/containers.md that is of this kind, or has this key."""
    documents = [document for block in blocks(TOP / "docs/operating/containers.md") if block.info == "yaml"
                 for document in load_yaml("\n".join(block.lines))]
    return next(document for document in documents if wanted == document.get("kind") or wanted in document)


class Server:
    """The PostgreSQL of a container, as a client on the host sees it."""

    def __init__(self, name="postgres"):
        self.port = processes.free_ports(1)[0]
        self.name = name
        self.cluster = types.SimpleNamespace(bin=bin_dir(), environment=lambda database: {
            "PGHOST": "127.0.0.1", "PGPORT": str(self.port), "PGUSER": "postgres", "PGPASSWORD": "secret",
            "PGDATABASE": database})

    @contextlib.contextmanager
    def running(self, container, **more):
        more.update(PGPORT=self.port, POSTGRES_PASSWORD="secret")
        with container.running("-h", "127.0.0.1", **more) as process:
            await_until(lambda: process.poll() is not None or self.sql("SELECT 1"), 120, interval=0.2,
                        ignoring=(psycopg2.OperationalError,))
            yield process

    def sql(self, query, database=None):
        with contextlib.closing(psycopg2.connect(host="127.0.0.1", port=self.port, user="postgres", password="secret",
                                                 dbname=database or self.name)) as connection:
            connection.autocommit = True
            cursor = connection.cursor()
            cursor.execute(query)
            return cursor.description and cursor.fetchall()

    def run_example(self):
        readme = TOP / "README.md"
        with contextlib.closing(Psql(self)) as session:
            for block in blocks(readme):
                if is_run(block) and not creates_extension(block):
                    run_block(session, readme, block, "\n".join(block.lines))
        assert self.sql("SELECT order_id FROM invoices") == [(1,)]


@pytest.mark.extension_only("this image has the extension")
def test_postgres_runs_the_example_in_its_database_only(images, broker):
    vhost = broker.vhost()
    broker.ctl("add_user", "awkward", AWKWARD_PASSWORD)
    broker.ctl("set_permissions", "-p", vhost.name, "awkward", ".*", ".*", ".*")
    server = Server("Shop's DB")
    environment = {"POSTGRES_DB": server.name, "ACEMQ_URL": ",".join(2 * [vhost.url("awkward", AWKWARD_PASSWORD)])}
    with images.container(images.build("postgres")) as container:
        with server.running(container, **environment):
            server.run_example()
            server.sql("CREATE EXTENSION acemq", "postgres")
            assert server.sql("SHOW acemq.url", "postgres") == [("",)]
            public = str(server.sql("SELECT setconfig FROM pg_db_role_setting"))
            assert ",".join(2 * [vhost.url("awkward")]) in public
        with server.running(container, **environment):
            server.sql("""SELECT acemq.outbox_add('orders', 'order.placed', '{"id": 3, "total": 1}')""")
            await_until(lambda: server.sql("SELECT 1 FROM invoices WHERE order_id = 3"), 60, "it works after a restart")
        assert urllib.parse.quote(AWKWARD_PASSWORD, safe="") not in processes.tail(container.log, 10000)


@pytest.mark.extension_only("this image has the extension")
def test_postgres_without_a_url_only_preloads(images):
    server = Server()
    with images.container(images.build("postgres")) as container, server.running(container):
        assert server.sql("SELECT 1 FROM pg_extension WHERE extname = 'acemq'") == []
        server.sql("CREATE EXTENSION acemq; SELECT acemq.outbox_add('', 'q', '{}')")
        assert server.sql("SELECT count(*) FROM acemq.test_messages()") == [(1,)]


@pytest.mark.parametrize("url, complaint", [
    ("amqp://me:hunter2%@127.0.0.1:1", "as %25"),
    ("amqp://me:hunter2@127.0.0.1:1,amqp://me:other@127.0.0.1:1", "same password"),
    ("amqp://me:hunter2/x@127.0.0.1:1", "acemq.url")])
@pytest.mark.extension_only("this image has the extension")
def test_postgres_refuses_a_bad_url_without_logging_its_password(images, url, complaint):
    with images.container(images.build("postgres")) as container:
        with Server().running(container, ACEMQ_URL=url) as process:
            assert process.poll() not in (None, 0)
        log = processes.tail(container.log, 10000)
        assert complaint in log and "hunter2" not in log


@pytest.mark.plain_only("this image has acemq-relay")
def test_relay_publishes_and_is_healthy_only_while_it_runs(images, cluster, broker):
    vhost = broker.vhost()
    pod = manifest("Deployment")["spec"]["template"]["spec"]["containers"][0]
    with images.container(images.build("relay")) as container, cluster.database("image", extensions=()) as db:
        health_check = container.config["Healthcheck"]["Test"][1:]
        assert health_check == pod["livenessProbe"]["exec"]["command"]
        assert container.execute("id", "-u").stdout.strip() == "10001"
        db.sql(container.execute("acemq-relay", "sql").stdout)
        db.sql("CREATE ROLE image_relay LOGIN PASSWORD 'secret'; SELECT acemq.grant_access('image_relay', 'operator')")
        db.sql("SELECT acemq.declare_exchange('orders'), acemq.declare_queue('billing'),"
               " acemq.bind('billing', 'orders', 'order.placed')")
        # Unlike "docker exec", each command here gets a /dev/shm of its own.
        environment = {"ACEMQ_ALIVE_FILE": "/tmp/alive", "ACEMQ_URL": vhost.url(password=broker.password),
                       "ACEMQ_DATABASE_URL": f"postgresql://image_relay:secret@127.0.0.1:{cluster.port}/image"}
        assert container.execute(*health_check, **environment).returncode == 1
        with container.running(**environment) as process:
            db.sql("""SELECT acemq.outbox_add('orders', 'order.placed', '{"id": 1}')""")
            db.sql("SELECT acemq.outbox_sweep('2 min')")
            assert vhost.get("billing").body == b'{"id": 1}'
            await_until(lambda: container.execute(*health_check, **environment).returncode == 0, 60, "it is healthy")
        assert process.returncode == 0, processes.tail(container.log)


@pytest.mark.plain_only("this image has acemq-relay")
def test_relay_posts_to_an_endpoint(images, cluster, broker):
    with images.container(images.build("relay")) as container, cluster.database("routed", extensions=()) as db, \
            App() as app:
        db.sql(container.execute("acemq-relay", "sql").stdout)
        db.sql("""CREATE ROLE image_poster LOGIN PASSWORD 'secret';
                  SELECT acemq.grant_access('image_poster', 'operator'), acemq.grant_access('image_poster', 'consumer');
                  SELECT acemq.declare_queue('welcome');
                  SELECT acemq.consumer_define('welcome', 'welcome', 'acemq.endpoint', '{"run_as": "image_poster"}');
                  SELECT acemq.outbox_add('', 'welcome', '{"id": 1}')""")
        with container.running(ACEMQ_URL=broker.vhost().url(password=broker.password),
                               ACEMQ_DATABASE_URL=f"postgresql://image_poster:secret@127.0.0.1:{cluster.port}/routed",
                               ACEMQ_ENDPOINT_URL=app.url, ACEMQ_ENDPOINT_SECRET=SECRET):
            assert [message["payload"] for message in app.await_accepted(1)] == [{"id": 1}]


@pytest.mark.extension_only("this image has the extension")
def test_cnpg_image_brings_all_that_a_bare_server_needs(images, broker):
    """Mounted and configured as CloudNativePG does it for the manual's Cluster."""
    vhost = broker.vhost()
    wanted = manifest("Cluster")["spec"]["postgresql"]
    (extension,) = wanted["extensions"]
    path = f"/extensions/{extension['name']}"
    server = Server()
    with images.container(images.build("cnpg")) as volume, images.container(POSTGRES) as container:
        assert not list(container.root.glob("usr/lib/*/librabbitmq*")) and not list(volume.root.glob("system/libssl*"))
        with open(container.root / f"usr/share/postgresql/{PG_MAJOR}/postgresql.conf.sample", "a") as settings:
            settings.write(f"shared_preload_libraries = '{','.join(wanted['shared_preload_libraries'])}'\n"
                           f"dynamic_library_path = '$libdir:{path}/lib'\n"
                           f"extension_control_path = '$system:{path}/share'\n")
        with server.running(container, volumes=[f"{volume.root}:{path}:ro"],
                            LD_LIBRARY_PATH=":".join(f"{path}/{name}" for name in extension["ld_library_path"])):
            server.sql(f"ALTER SYSTEM SET acemq.url = '{vhost.url(password=broker.password)}'")
            server.sql("SELECT pg_reload_conf(); CREATE EXTENSION acemq")
            server.run_example()


def test_compose_file_is_valid_and_opens_loopback_ports_only():
    has_plugin = subprocess.run("docker compose version", shell=True, capture_output=True).returncode == 0
    compose = ["docker", "compose"] if has_plugin else ["docker-compose"]
    config = output_of(*compose, "--file", TOP / "compose.yaml", "--profile=plain", "config")
    services = load_yaml(config)[0]["services"]
    ports = [port for service in services.values() for port in service.get("ports", [])]
    assert len(ports) == 6 and all("127.0.0.1" in json.dumps(port) for port in ports)
    url = urllib.parse.urlsplit(services["postgres"]["environment"]["ACEMQ_URL"])
    login = services[url.hostname]["environment"]
    assert (url.username, url.password) == (login["RABBITMQ_DEFAULT_USER"], login["RABBITMQ_DEFAULT_PASS"])
    assert f" AS {services['postgres']['build']['target']}\n" in (TOP / "Dockerfile").read_text()
