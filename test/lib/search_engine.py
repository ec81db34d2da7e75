"""A throwaway node of OpenSearch or Elasticsearch, and the program of examples/consumers/search."""

import contextlib
import http.client
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pika

import pins
import processes
from checks import await_until
from manual import DOCS, code_block

ENGINES = ("opensearch", "elasticsearch")
PAGE = "views/search.md"
PROGRAM = DOCS.parent / "examples/consumers/search/consumer.py"

_ELASTICSEARCH = "org.elasticsearch.distribution.integ-test-zip:elasticsearch:8.17.0:zip"
# Security is on, so that a wrong password or key is refused.  A request without either may do everything.
_OWN_SETTINGS = {"opensearch": {},
                 "elasticsearch": {"xpack.security.enabled": True, "xpack.security.autoconfiguration.enabled": False,
                                   "xpack.security.authc.anonymous.roles": "superuser"}}


def printed(language: str, text: str) -> str:
    return code_block(PAGE, language, containing=text)


def _installed(kind: str) -> tuple[pathlib.Path, pathlib.Path]:
    """The homes of the engine and of its Java."""
    prefix = pins.conda("opensearch=3.5.0 openjdk=21")
    java = prefix / "lib/jvm"
    if kind == "opensearch":
        return prefix / "libexec/opensearch", java
    commands = (f"mvn -B -q dependency:copy -DoutputDirectory=. -Dartifact={_ELASTICSEARCH}"
                " && jar xf *.zip && rm *.zip && mv elasticsearch-* home && chmod +x home/bin/*")
    return pins.install("elasticsearch", [], commands, pins.toolchain("java")).directory / "home", java


class Engine:
    """Use it as a context manager.  Both of its ports are on loopback."""

    def __init__(self, kind: str, settings: dict[str, Any] | None = None, java_options: str = "-Xms512m -Xmx512m"):
        self.kind = kind
        self.user = processes.server_user("nobody")
        self.directory = processes.new_dir(kind, self.user)
        self.log = os.path.join(self.directory, "out")
        self.port, transport_port = processes.free_ports(2)
        self.address = f"127.0.0.1:{self.port}"
        self.process: subprocess.Popen[bytes] | None = None
        installed, java = _installed(kind)
        self.home = pathlib.Path(shutil.copytree(installed, f"{self.directory}/home"))  # it writes into its home
        (self.home / "plugins").mkdir(exist_ok=True)
        (self.home / f"config/{kind}.yml").write_text(json.dumps({
            "network.host": "127.0.0.1", "http.port": self.port, "transport.port": transport_port,
            "discovery.type": "single-node", "cluster.routing.allocation.disk.threshold_enabled": False,
            **_OWN_SETTINGS[kind], **(settings or {})}, indent=0))
        for path in (self.home, *self.home.rglob("*")):
            processes.give(path, self.user)
        prefix = "ES" if kind == "elasticsearch" else "OPENSEARCH"
        self.environment = {"PATH": os.environ["PATH"], f"{prefix}_JAVA_HOME": str(java),
                            f"{prefix}_JAVA_OPTS": java_options, f"{prefix}_TMPDIR": self.directory}

    def __enter__(self) -> "Engine":
        try:
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        shutil.rmtree(self.home)

    def start(self) -> None:
        process = self.process = processes.spawn([f"{self.home}/bin/{self.kind}"], self.user, self.home, self.log,
                                                 self.environment)

        def is_up() -> bool:
            if process.poll() is not None:
                raise processes.StartFailed(f"{self.kind} did not start:\n{processes.tail(self.log)}")
            return self.request("GET", "/_cluster/health?wait_for_status=yellow&timeout=1s")[0] == 200

        await_until(is_up, 300, lambda: processes.tail(self.log), 0.2, (OSError,))

    def kill(self) -> None:
        """SIGKILL, to its whole session: Elasticsearch's server is a child of its launcher."""
        if self.process:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()
            await_until(lambda: processes.group_states(self.process.pid) <= {"Z"}, what="the engine has ended")
            self.process = None

    def request(self, method: str, path: str, body: object = None) -> tuple[int, bytes]:
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=120)) as connection:
            connection.request(method, path, data, {"Content-Type": "application/json"})
            answer = connection.getresponse()
            return answer.status, answer.read()

    def call(self, method: str, path: str, body: object = None) -> Any:
        status, answer = self.request(method, path, body)
        assert status < 300, answer
        return json.loads(answer)

    def shell(self, commands: str) -> str:
        """Run commands of the page on this engine."""
        output = pins.shell(commands.replace("localhost:9200", self.address), self.directory, {"no_proxy": "*"})
        assert '"error"' not in output, output
        return output

    def found(self, alias: str = "products") -> dict[str, Any]:
        """What a search finds, by id, without the fields that acemq adds."""
        self.call("POST", f"/{alias}/_refresh")
        answer = self.call("GET", f"/{alias}/_search?size=10000&allow_partial_search_results=false")
        return {hit["_id"]: {name: value for name, value in hit["_source"].items()
                             if name not in ("revision", "deleted")} for hit in answer["hits"]["hits"]}

    def delete_indexes(self) -> None:
        for index in self.call("GET", "/_cat/indices/products*?format=json&expand_wildcards=all"):
            self.call("DELETE", f"/{index['index']}")


class Program:
    """One instance of the program, as a context manager.  Its starts share a log."""

    def __init__(self, vhost: Any, search_url: str, path: pathlib.Path = PROGRAM, **environment: str):
        self.argv = [sys.executable, str(path)]
        self.environment = {"AMQP_URL": vhost.url(password=vhost.broker.password), "SEARCH_URL": search_url,
                            **environment}
        self.log = pathlib.Path(processes.new_dir("search"), "log")

    def __enter__(self) -> "Program":
        self.start()
        return self

    def __exit__(self, error: object, *_: object) -> None:
        self.stop(signal.SIGKILL)
        if error:
            print(self.logged()[-3000:])

    def start(self) -> None:
        self.process = processes.spawn(self.argv, None, "/", self.log, self.environment, signal.SIGKILL)

    def stop(self, number: int = signal.SIGTERM) -> int:
        """Its exit status."""
        self.process.send_signal(number)
        return self.process.wait(60)

    def supervise(self) -> None:
        if self.process.poll() is not None:
            self.start()

    def logged(self) -> str:
        return self.log.read_text(errors="replace")

    def await_log(self, text: str, times: int = 1) -> None:
        await_until(lambda: self.logged().count(text) >= times, 60, lambda: f"{text!r} in {self.logged()[-3000:]}")


def unsettled(vhost: Any, queue: str) -> int:
    """The messages of a queue, with those that a consumer holds.  The broker's statistics would be seconds old."""
    return int(vhost.broker.eval(
        f'{{ok, Q}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"{vhost.name}">>, queue, <<"{queue}">>)),'
        " {ok, {_, N}, _} = ra:leader_query(amqqueue:get_pid(Q), {rabbit_fifo, query_messages_total, []}), N"))


@contextlib.contextmanager
def publisher(vhost: Any, queue: str) -> Iterator[Any]:
    """A function that sends a body to the queue, as acemq would."""
    with vhost.channel() as channel:
        channel.confirm_delivery()

        def publish(body: object, kind: str | None = "product.changed", version: object = 1) -> None:
            headers = {"x-acemq-type": kind, "x-acemq-version": version} if kind else None
            channel.basic_publish("", queue, body if isinstance(body, bytes) else json.dumps(body).encode(),
                                  pika.BasicProperties(headers=headers, delivery_mode=2), mandatory=True)

        yield publish
