"""The workflows, compose.yaml and the manual's Deployment pass their own tools, which come from conda-forge."""

import contextlib
import http.client
import json
import os
import pathlib
import re
import secrets
import shutil
import signal
import ssl
import sys
import urllib.parse

import pytest

import managed
import processes
from checks import await_until
from cluster import Cluster
from containers import TOP
from rabbit import Broker

sys.path.insert(0, str(TOP / "test/docs"))

from page_runner import creates_extension, run_block  # noqa: E402
from pages import blocks_for  # noqa: E402
from psql import Psql  # noqa: E402

pytestmark = [pytest.mark.long_only, pytest.mark.timeout(900),
              pytest.mark.skipif(not shutil.which("micromamba"), reason="needs micromamba")]

PACKAGES = ["actionlint", "zizmor", "docker-compose", "kubernetes-server", "etcd"]


@pytest.fixture(scope="module")
def tools():
    prefix = pathlib.Path(processes.new_dir("conda"), "tools")
    processes.run_as(None, ["micromamba", "create", "-q", "-y", "-p", str(prefix), "--override-channels",
                            "-c", "conda-forge", *PACKAGES], timeout=600)
    return prefix / "bin"


@pytest.mark.parametrize("checker", [["actionlint"], ["zizmor", "--offline", "--strict-collection"]],
                         ids=lambda argv: argv[0])
def test_the_workflows(tools, checker):
    workflows = [str(path) for path in TOP.glob(".github/workflows/*.yml")]
    assert len(workflows) >= 2
    processes.run_as(None, [str(tools / checker[0]), *checker[1:], *workflows], TOP)


def test_the_compose_file(tools):
    warnings = processes.run_as(None, [str(tools / "docker-compose"), "--file=compose.yaml", "config", "--quiet"], TOP)
    assert warnings == ""


def compose_services(tools: pathlib.Path, *names: str) -> dict[str, dict]:
    """The services that "docker compose up" starts, if it is given these names."""
    command = [str(tools / "docker-compose"), "--file=compose.yaml", "config", "--format=json", *names]
    return json.loads(processes.run_as(None, command, TOP))["services"]


def test_each_install_of_the_compose_file_has_servers_of_its_own(tools: pathlib.Path) -> None:
    extension, plain = compose_services(tools), compose_services(tools, "relay")
    assert set(extension) == {"postgres", "rabbitmq"} and not set(extension) & set(plain)
    ports = [port for service in (extension | plain).values() for port in service.get("ports", [])]
    assert len({port["published"] for port in ports}) == len(ports)
    assert {port["host_ip"] for port in ports} == {"127.0.0.1"}

    relay = plain["relay"]
    database, broker = (urllib.parse.urlsplit(relay["environment"][name])
                        for name in ("ACEMQ_DATABASE_URL", "ACEMQ_URL"))
    server, login = plain[database.hostname], plain[broker.hostname]["environment"]
    assert (database.username, database.password) == ("postgres", server["environment"]["POSTGRES_PASSWORD"])
    assert (broker.username, broker.password) == (login["RABBITMQ_DEFAULT_USER"], login["RABBITMQ_DEFAULT_PASS"])
    dockerfile = (TOP / "Dockerfile").read_text(encoding="utf-8")
    assert f" AS {relay['build']['target']}\n" in dockerfile
    assert server["image"] == "postgres:" + re.search(r"PG_MAJOR=(\d+)", dockerfile)[1]


@pytest.mark.plain_only("the profile is for that install")
def test_the_commands_of_the_plain_profile_run_the_readme(tools: pathlib.Path, bare_cluster: Cluster, broker: Broker,
                                                          tmp_path: pathlib.Path) -> None:
    """They run on this machine, with a directory in place of the volume."""
    services = compose_services(tools, "relay")
    (written,), (read,) = services["plain-script"]["volumes"], services["plain-postgres"]["volumes"]
    assert (read["source"], read["target"]) == (written["source"], "/docker-entrypoint-initdb.d")
    command = [word.replace(written["target"], str(tmp_path)) for word in services["plain-script"]["entrypoint"]]
    processes.run_as(None, command, env={"PATH": os.path.dirname(managed.program()) + ":" + os.defpath})

    readme = TOP / "README.md"
    with bare_cluster.database("compose", extensions=()) as db, contextlib.closing(Psql(db)) as session:
        (script,) = tmp_path.glob("*.sql")
        session.run(f"\\set ON_ERROR_STOP on\n\\i {script}\n\\unset ON_ERROR_STOP")
        with managed.Relay(db, broker.vhost(), PGUSER="postgres"):
            for block in blocks_for(readme, "plain"):
                if not creates_extension(block):
                    run_block(session, readme, block, "\n".join(block.lines))
        assert db.sql("SELECT order_id FROM invoices") == [(1,)]


@pytest.fixture
def kubernetes(tools, tmp_path):
    """Starts an API server on loopback.  Yields a function that sends it a request, and returns status and answer."""
    client_port, peer_port, port = processes.free_ports(3)
    client, peer = f"http://127.0.0.1:{client_port}", f"http://127.0.0.1:{peer_port}"
    token = secrets.token_hex()
    (tmp_path / "tokens").write_text(f"{token},test,test,system:masters\n")
    processes.run_as(None, ["openssl", "genrsa", "-out", "key"], tmp_path)
    etcd = [tools / "etcd", "--data-dir=data", f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
            f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}"]
    # No controller runs here to create the service account that a pod would get.
    api_server = [tools / "kube-apiserver", f"--etcd-servers={client}", f"--secure-port={port}", "--cert-dir=.",
                  "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
                  "--token-auth-file=tokens", "--authorization-mode=RBAC", "--disable-admission-plugins=ServiceAccount",
                  "--service-account-issuer=test", "--service-account-key-file=key",
                  "--service-account-signing-key-file=key"]

    def request(path, body=None):
        context = ssl.create_default_context(cafile=tmp_path / "apiserver.crt")
        connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=60, context=context)
        with contextlib.closing(connection):
            connection.request("POST" if body else "GET", f"{path}?fieldValidation=Strict", body and json.dumps(body),
                               {"Authorization": f"Bearer {token}", "Content-Type": "application/json"})
            response = connection.getresponse()
            return response.status, response.read().decode()

    log = tmp_path / "log"
    with contextlib.ExitStack() as servers:
        for argv in (etcd, api_server):
            process = processes.spawn(argv, None, tmp_path, log, {"PATH": os.environ["PATH"]}, signal.SIGKILL)
            servers.callback(process.wait)
            servers.callback(process.kill)
        await_until(lambda: request("/readyz")[0] == 200, 120, lambda: processes.tail(log), 0.2, (OSError,))
        yield request


def test_the_level_restricted_admits_the_relays_pods(kubernetes):
    import yaml  # installed only for --long

    def create(path, body):
        status, answer = kubernetes(path, body)
        assert status == 201, answer

    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    create("/api/v1/namespaces", {"metadata": {"name": "shop", "labels": labels}})
    page = (TOP / "docs/operating/containers.md").read_text(encoding="utf-8")
    deployment = yaml.safe_load(re.search(r"^apiVersion: apps/v1\n[^`]*", page, re.M).group())
    create("/apis/apps/v1/namespaces/shop/deployments", deployment)
    pod = {"metadata": {"generateName": "relay-"}, "spec": deployment["spec"]["template"]["spec"]}
    create("/api/v1/namespaces/shop/pods", pod)

    del pod["spec"]["containers"][0]["securityContext"]["seccompProfile"]
    status, answer = kubernetes("/api/v1/namespaces/shop/pods", pod)
    assert status == 403 and "seccompProfile" in answer
