"""The console's server, without a browser: who may call it, and what it says when something is wrong."""

import json
import os
import pathlib
import re
import signal
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

import processes
from checks import await_until
from console import ON_CALL, Console, as_operator, as_role
from consuming import role
from managed import program
from proxy import Tunnel
from tls_gateway import TlsGateway

STATEMENTS = re.findall(r"^-- @(read|write) (\w+)\n(.*?)(?=^-- @|\Z)",
                        (pathlib.Path(__file__).parents[2] / "managed/console/web/statements.sql").read_text(),
                        re.M | re.S)
MAX_BODY = 4 * 1024 * 1024


def define_consumer(db):
    db.sql("""CREATE OR REPLACE FUNCTION handle(m jsonb) RETURNS void LANGUAGE sql AS '';
              SELECT acemq.consumer_define('c', 'q', 'handle'), acemq.consumer_resume('c')""")


def is_paused(db):
    return db.value("SELECT paused FROM acemq.consumer")


def listening_addresses(pid):
    """Each as its family and its local address, in the notation of /proc."""
    own = {os.readlink(path) for path in pathlib.Path(f"/proc/{pid}/fd").iterdir()}
    rows = [(family, line.split()) for family in ("tcp", "tcp6")
            for line in pathlib.Path(f"/proc/{pid}/net/{family}").read_text().splitlines()[1:]]
    return [(family, row[1]) for family, row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in own]


@pytest.mark.both_installs
def test_only_its_own_pages_with_the_token_get_in(console, module_db):
    define_consumer(module_db)
    own = f"127.0.0.1:{console.port}"
    refused = [
        (401, {"Authorization": None}),
        (401, {"Authorization": "Bearer "}),
        (401, {"Authorization": f"Bearer {console.token[:-1]}"}),
        (401, {"Authorization": f"Bearer {console.token[:-1]}x"}),
        (401, {"Authorization": None, "Cookie": f"token={console.token}"}),
        *((403, {"Host": host}) for host in ("", "a.example", "localhost.example", "127.0.0.10", f"{own}@a.example")),
        *((403, {"Origin": site}) for site in ("null", "http://a.example", "http://127.0.0.1:1", f"https://{own}")),
        (403, {"Sec_Fetch_Site": "same-site"}),
        (411, {"Transfer_Encoding": "chunked"}),
        (413, {"Content_Length": str(MAX_BODY + 1)}),  # answered although that body never comes
    ]
    for status, headers in refused:
        assert console.request("POST", "/call/0/pause", b"c\0", **headers).status == status, headers
    assert console.request("GET", "/", Host="shop.example").status == 403
    for method, path in [("GET", "/call/0/pause"), ("GET", "/../managed.mk"), ("POST", "/call/1/pause"),
                         ("POST", "/call/-1/pause"), ("POST", "/call/0/SELECT%201"), ("OPTIONS", "/call/0/pause")]:
        assert console.request(method, path, b"c\0").status in (404, 501), path
    assert not is_paused(module_db)

    # A tunnel has another port.
    tunnel = {"Host": "localhost:9000", "Origin": "http://localhost:9000", "Sec_Fetch_Site": "same-origin"}
    assert console.request("POST", "/call/0/pause", b"c\0", **tunnel).status == 200
    assert is_paused(module_db)


def test_it_listens_only_on_loopback_and_each_start_has_its_token(console, module_db):
    assert listening_addresses(console.process.pid) == [("tcp", f"0100007F:{console.port:04X}")]
    with Console(as_operator(module_db) + " password=s3cret") as other:
        assert other.token != console.token and len(other.token) == 48
        shown = other.request("POST", "/setup").text + other.logged()
        assert "s3cret" not in shown + pathlib.Path(f"/proc/{other.process.pid}/cmdline").read_text()


@pytest.mark.plain_only("the extension needs no acemq-relay run")
def test_a_relay_opens_no_port(db):
    db.await_state("idle", timeout=60)
    assert listening_addresses(db.relay_pid()) == []


def test_a_page_has_no_data_and_may_load_nothing_from_elsewhere(console):
    page = console.request("GET", "/", Authorization=None)
    policy = page.headers["Content-Security-Policy"]
    assert page.status == 200 and console.token not in page.text
    assert all(rule in policy for rule in ("default-src 'none'", "frame-ancestors 'none'", "trusted-types 'none'"))


@pytest.mark.both_installs
def test_read_only_refuses_every_write(module_db):
    define_consumer(module_db)
    with Console(as_operator(module_db), options=["--read-only"]) as console:
        for name in [name for kind, name, _ in STATEMENTS if kind == "write"]:
            refusal = console.request("POST", f"/call/0/{name}", b"c\0")
            assert (refusal.status, "--read-only" in refusal.text) == (403, True), name
        assert [row["name"] for row in console.rows("consumers")] == ["c"]
    assert not is_paused(module_db)


@pytest.mark.both_installs
def test_every_statement_is_valid_and_uses_only_public_sql(module_db):
    for _, name, sql in STATEMENTS:
        module_db.sql(f"PREPARE checked AS {sql}; DEALLOCATE checked")
        assert "acemq._" not in sql, name
    named = {found for _, _, sql in STATEMENTS for found in re.findall(r"(?<!')acemq[.](\w+)", sql)}
    assert named <= {name for (name,) in module_db.sql(
        "SELECT member FROM acemq._privilege_sets() WHERE access = 'operator'")}


def test_a_read_cannot_write(offline):
    dbname = as_operator(offline)
    offline.sql("""CREATE TABLE written (); GRANT ALL ON written TO PUBLIC;
                   ALTER VIEW acemq.queues RENAME TO former_queues;
                   CREATE FUNCTION write() RETURNS text LANGUAGE sql
                   AS $$ INSERT INTO public.written DEFAULT VALUES RETURNING 'q.dlq' $$;
                   CREATE VIEW acemq.queues AS
                   SELECT write() AS name, 1 AS messages, 0 AS consumers, now() AS checked_at;
                   GRANT SELECT ON acemq.queues TO PUBLIC""")
    with Console(dbname) as console:
        assert console.call("dead_queues")["error"]["code"] == "25006"


def test_a_busy_port_and_wrong_options_are_named():
    def said(*arguments):
        done = subprocess.run([program(), *arguments], capture_output=True, text=True, timeout=60)
        return done.returncode, done.stderr

    # None of these gets as far as a database.
    with socket.create_server(("127.0.0.1", 0)) as busy:
        port = busy.getsockname()[1]
        status, text = said("console", f"--port={port}", f"--dbname=host=127.0.0.1 port={port}")
        assert status == 1 and f"127.0.0.1:{port}: Address already in use" in text and "--port" in text
    for expected, arguments in [("invalid value for --port", ["console", "--port=65536"]),
                                ('options of the command "console"', ["sql", "--read-only"]),
                                ("invalid database connection", ["console", "-d", "postgres://u:p%@h"])]:
        status, text = said(*arguments)
        assert status == 2 and expected in text


@pytest.mark.both_installs
def test_a_database_that_cannot_be_used_gets_its_cause(module_db):
    sockets, port = module_db.cluster.sockets, module_db.cluster.port
    with role(module_db) as stranger, role(module_db, "consumer") as consumer:
        causes = {
            f"host={sockets} port={processes.free_ports(1)[0]} dbname=down": "No such file or directory",
            f"host={sockets} port={port} dbname=misspelt user=postgres": 'database "misspelt" does not exist',
            f"host={sockets} port={port} dbname=postgres user=postgres": "acemq is not installed",
            as_role(module_db, stranger): f"grant_access('{stranger}', 'operator')",
            as_role(module_db, consumer): f"grant_access('{consumer}', 'operator')",
        }
        with Console(*causes, as_operator(module_db)) as console:
            for number, cause in enumerate(causes.values()):
                assert cause in " ".join(console.call("status", database=number)["error"].values())
                await_until(lambda: cause in console.logged(), what=console.logged)
            assert console.rows("status", database=len(causes))
            module_db.sql("SELECT acemq.grant_access(%s, 'operator')", (stranger,))
            assert console.rows("status", database=3)


@pytest.mark.parametrize("version", ["4.0.0", "5.10.0", "50.0.0"])
@pytest.mark.long_only(except_every=3)
def test_a_schema_of_another_version_is_refused(offline, version):
    define_consumer(offline)
    offline.sql(f"CREATE OR REPLACE FUNCTION acemq.version() RETURNS text RETURN 'no library, SQL {version}'")
    with Console(as_operator(offline)) as console:
        assert f"does not fit schema version {version}" in console.call("pause", "c")["error"]["message"]
    assert not is_paused(offline)


def console_backend(db):
    return db.value("SELECT pid FROM pg_stat_activity WHERE application_name = 'acemq-console' AND datname = %s",
                    (db.name,))


def test_a_call_gets_a_new_connection_if_the_old_one_has_gone(offline):
    with Console(as_operator(offline)) as console:
        console.rows("status")
        offline.sql("SELECT pg_terminate_backend(%s, 60000)", (console_backend(offline),))
        assert console.rows("status")


def test_a_frozen_database_blocks_no_other(offline, module_db):
    with Console(as_operator(offline), as_operator(module_db)) as console, ThreadPoolExecutor() as pool:
        console.rows("status")
        frozen = console_backend(offline)
        os.kill(frozen, signal.SIGSTOP)
        try:
            stuck = pool.submit(console.rows, "status")
            await_until(stuck.running)
            assert console.rows("status", database=1) and not stuck.done()
            assert stuck.result(), "it gives up on the frozen session, and opens another"
        finally:
            os.kill(frozen, signal.SIGCONT)


@pytest.mark.long_only
def test_a_write_whose_commit_is_not_answered_is_not_repeated(offline):
    define_consumer(offline)
    as_operator(offline)
    offline.sql(f"ALTER ROLE {ON_CALL} PASSWORD 'secret'")
    with Tunnel(offline.cluster.port) as tunnel:
        dbname = f"host=127.0.0.1 port={tunnel.port} dbname={offline.name} user={ON_CALL} password=secret"
        with Console(dbname) as console:
            console.rows("status")
            tunnel.vanish_at(b"COMMIT")
            error = console.call("pause", "c")["error"]
            assert (error["code"], len(tunnel.links)) == ("08007", 1)
            assert "may or may not" in error["message"] and is_paused(offline)


def test_the_cookies_of_other_applications_do_no_harm(console):
    """A browser sends those of all ports of 127.0.0.1."""
    for count, size in [(32, 4000), (3000, 15)]:
        cookies = "; ".join(f"c{number}={'x' * size}" for number in range(count))
        assert console.request("GET", "/", Cookie=cookies).status == 200
        assert console.request("POST", "/call/0/status", Cookie=cookies).status == 200


def test_an_answer_in_large_tls_records_is_read_to_its_end(module_db):
    """libpq reads only a part of such a record, and the socket does not tell of the rest."""
    as_operator(module_db)
    with TlsGateway(module_db.cluster) as gateway:
        dbname = f"host=127.0.0.1 port={gateway.port} sslmode=require dbname={module_db.name} user={ON_CALL}"
        with Console(dbname) as console:
            names = [f"{number:0700}" for number in range(30)]
            changes = console.rows("changes", "{}", json.dumps(dict.fromkeys(names, 1)))
            assert sorted(change["path"] for change in changes) == names
