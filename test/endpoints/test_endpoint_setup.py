"""The settings of acemq-relay for endpoints, its command `check`, and who serves an endpoint."""

import ssl
import subprocess

import pytest

from checks import await_until
from consuming import await_consumer, await_effects, consume, consumer, handler, publish_numbers, role
from doctor import await_clean_doctor, await_finding
from endpoint_app import ROLE, SECRET, Answer, App, define, endpoint_relay
from managed import program

URL = "http://user:hidden@127.0.0.1/{consumer}"


@pytest.mark.parametrize("url, secret, ca_file, problem", [
    (URL, "", "", "needs ACEMQ_ENDPOINT_SECRET"),
    (URL, "hiddenhiddenhidd", "", "at least 24 bytes in base64"),
    (URL, "hidden-and-long-enough-but-no-base64-at-all", "", "at least 24 bytes in base64"),
    (URL, " ,\n", "", "needs ACEMQ_ENDPOINT_SECRET"),
    (URL, f"{SECRET},hiddenhiddenhidd", "", "the second secret in ACEMQ_ENDPOINT_SECRET must be at least 24 bytes"),
    (URL, f"{SECRET},{SECRET},{SECRET}", "", "one secret, or two with a comma"),
    (URL, f"{'hidden' * 6} {'hidden' * 6}", "", "one secret, or two with a comma"),
    (URL, SECRET, "/no/such.pem", "could not read ACEMQ_ENDPOINT_CA_FILE"),
    ("127.0.0.1/hidden", SECRET, "", "must begin with http:// or https://"),
    ("http://127.0.0.1:{consumer}/hidden", SECRET, "", "only after that"),
    ("http:///hidden", SECRET, "", "must have a host"),
    ("http://127.0.0.1/hidden/{name}", SECRET, "", "no other placeholder"),
    ("http://127.0.0.1:port/hidden", SECRET, "", "not a valid URL")])
def test_a_wrong_setting_is_an_error_at_the_start(tmp_path, url, secret, ca_file, problem):
    environment = {"ACEMQ_URL": "amqp://nobody@127.0.0.1:1", "PGHOST": str(tmp_path), "ACEMQ_ENDPOINT_URL": url,
                   "ACEMQ_ENDPOINT_SECRET": secret, "ACEMQ_ENDPOINT_CA_FILE": ca_file}
    result = subprocess.run([program(), "consume"], env=environment, capture_output=True, text=True, timeout=60)
    assert result.returncode == 2 and problem in result.stderr
    assert "hidden" not in result.stderr and SECRET not in result.stderr


@pytest.mark.both_installs
def test_check_and_the_doctor(db, app):
    with App() as proxy:
        relay = endpoint_relay(db, app, ACEMQ_ENDPOINT_SECRET=f"whsec_{SECRET}\n",
                               http_proxy=f"http://127.0.0.1:{proxy.port}")
        for name in "ab":
            define(db, name, state=None)
        await_finding(db, "consumers", f'no process serves it: run "acemq-relay consume" as role {ROLE}, '
                                       'with ACEMQ_ENDPOINT_URL')

        app.front = lambda request: Answer(404, "no route") if request.path == "/acemq/a" else None
        result = relay.call("check")
        assert result.returncode == 1 and 'endpoint "b" is fine' in result.stderr
        assert ('endpoint "a" is down: a probe with a wrong signature must get 401, '
                "but the endpoint answered 404: no route") in result.stderr
        app.front = lambda request: None
        assert relay.call("check").returncode == 0
        with relay:
            publish_numbers(db, [1], "a")
            app.await_accepted(1)
            await_clean_doctor(db)
        assert proxy.requests == []


@pytest.mark.both_installs
def test_check_tests_the_routes_for_a_role_that_may_also_send(db, app):
    """With the extension, the worker sends meanwhile, so "run" would be refused."""
    app.front = lambda request: Answer(404) if request.path == "/acemq/lost" else None
    with role(db, "operator", "consumer") as operator:
        for login in operator, "postgres":
            relay = endpoint_relay(db, app, PGUSER=login)
            for name, status, report in ("found", 0, "is fine"), ("lost", 1, "is down"):
                define(db, name, state=None, run_as=login)
                result = relay.call("check")
                db.sql("SELECT acemq.consumer_drop(%s)", (name,))
                assert result.returncode == status and f'endpoint "{name}" {report}' in result.stderr, result.stderr
                assert ("the extension's worker sends" in result.stderr) != db.is_plain


@pytest.mark.both_installs
def test_an_address_without_the_name_serves_one_endpoint(db, app):
    with endpoint_relay(db, app, ACEMQ_ENDPOINT_URL=app.url.replace("{consumer}", "mail")) as relay:
        define(db, "mail")
        publish_numbers(db, [1], "mail")
        app.await_accepted(1)

        define(db, "refund", state="stopped")
        assert "add {consumer}" in await_consumer(db, "mail", state="stopped")["problem"]
        for name in "mail", "refund":
            publish_numbers(db, [2], name)
        await_finding(db, "consumers", "add {consumer}")
        result = relay.call("check")
        assert result.returncode == 1 and "add {consumer}" in result.stderr
        assert len(app.posts()) == db.vhost.count("mail") == db.vhost.count("refund") == 1

        db.sql("SELECT acemq.consumer_drop('refund')")
        assert [message["key"] for message in app.await_accepted(2)] == ["mail:m1", "mail:m2"]
        assert relay.call("check").returncode == 0


@pytest.mark.long_only
def test_one_route_serves_several_endpoints_if_the_query_names_them(db, app):
    with endpoint_relay(db, app, ACEMQ_ENDPOINT_URL=app.url.replace("{consumer}", "all?consumer={consumer}")):
        for name in "ab":
            define(db, name)
            publish_numbers(db, [1], name)
        app.await_accepted(2)
    assert sorted(request.path for request in app.posts()) == ["/acemq/all?consumer=a", "/acemq/all?consumer=b"]


@pytest.mark.long_only
@pytest.mark.plain_only("with the extension, acemq-relay calls no functions")
def test_endpoints_that_wait_for_an_address_hold_up_no_function(db, app):
    with endpoint_relay(db, app, ACEMQ_ENDPOINT_URL=app.url.replace("{consumer}", "all#{consumer}")):
        db.vhost.declare("sql")
        db.sql("SELECT acemq.consumer_define('sql', 'sql', %s, jsonb_build_object('run_as', %s))", (handler(db), ROLE))
        define(db, "a")
        define(db, "b", state="stopped")
        publish_numbers(db, [1], "sql")
        await_effects(db, 1)


@pytest.mark.long_only
def test_a_relay_without_the_url_leaves_endpoints_to_others(db, app):
    with endpoint_relay(db, app, ACEMQ_ENDPOINT_URL="") as without:
        define(db, state=None, ordered_by="routing_key")
        publish_numbers(db, [1])
        without.await_log("connected to database")
        with endpoint_relay(db, app):
            await_consumer(db, acked=1)
            assert db.value("SELECT count(DISTINCT process) FROM acemq.consumer_reports") == 1


@pytest.fixture
def authority(tmp_path):
    subprocess.run(["bash", "-ec", """
        request() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 \\
                                -keyout $1.key -out $1.pem -subj /CN="$@"; }
        request ca
        request right -CA ca.pem -CAkey ca.key -addext subjectAltName=IP:127.0.0.1
        request wrong -CA ca.pem -CAkey ca.key -addext subjectAltName=DNS:other.invalid"""],
                   cwd=tmp_path, check=True, capture_output=True)
    return tmp_path


@pytest.mark.parametrize("certificate, variable, problem", [
    ("right", "ACEMQ_ENDPOINT_CA_FILE", None),
    pytest.param("right", "SSL_CERT_FILE", None, marks=pytest.mark.long_only),
    pytest.param("right", "UNUSED", "unable to get local issuer certificate", marks=pytest.mark.long_only),
    pytest.param("wrong", "ACEMQ_ENDPOINT_CA_FILE", "subject name", marks=pytest.mark.long_only)])
def test_tls_with_a_private_authority(db, authority, certificate, variable, problem):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(authority / f"{certificate}.pem", authority / f"{certificate}.key")
    with App(tls) as app, endpoint_relay(db, app, **{variable: str(authority / "ca.pem")}):
        define(db, state=None)
        publish_numbers(db, range(3))
        if problem is None:
            await_consumer(db, acked=3)
        else:
            assert problem in await_consumer(db, state="stopped")["problem"] and app.requests == []


@pytest.mark.long_only
def test_a_function_becomes_an_endpoint_and_a_function_again(db, app, relay):
    db.vhost.declare("q")
    function = handler(db)
    as_function = ("SELECT acemq.consumer_define('q', 'q', %s, jsonb_build_object('run_as', %s))", (function, ROLE))
    db.sql(*as_function)
    publish_numbers(db, [1])
    await_effects(db, 1)
    define(db)
    await_until(lambda: app.requests)
    publish_numbers(db, [1, 2])
    assert [message["id"] for message in app.await_accepted(1)] == ["m2"]
    db.sql(*as_function)
    publish_numbers(db, [2, 3])
    assert [effect["id"] for effect in await_effects(db, 2)] == ["m1", "m3"]
    assert len(app.posts()) == 1 and db.value("SELECT count(*) FROM acemq.consumers") == 1


@pytest.mark.long_only
def test_a_deploy_moves_an_endpoint_to_another_queue(db, app, relay):
    def deploy(queue):
        db.sql(f"""BEGIN; SELECT acemq.deploy_begin(); SELECT acemq.declare_exchange('orders', 'topic');
                   SELECT acemq.declare_queue('{queue}'); SELECT acemq.bind('{queue}', 'orders', '#');
                   SELECT acemq.consumer_define('q', '{queue}', 'acemq.endpoint', '{{"run_as": "{ROLE}"}}');
                   SELECT acemq.deploy_end(); COMMIT""")

    def send(first, last):
        db.sql("SELECT count(acemq.outbox_add('orders', 'k', to_jsonb(n))) FROM generate_series(%s, %s) n",
               (first, last))

    deploy("old")
    await_consumer(db, state="consuming")
    app.stop()
    send(1, 20)
    await_consumer(db, state="stopped")
    deploy("new")
    send(21, 40)
    app.start()
    await_consumer(db, moving_from=None, queue="new", acked=40, wait=120)
    assert sorted(message["payload"] for message in app.accepted) == list(range(1, 41))


@pytest.mark.long_only
def test_a_slow_endpoint_holds_up_no_function(db, app, relay):
    app.handle = lambda message: Answer(503, "", {"Retry-After": "1"})
    define(db, concurrency=16)
    publish_numbers(db, range(50))
    consume(db, queue="sql")
    publish_numbers(db, range(10), "sql")
    await_effects(db, 10)
    assert consumer(db)["acked"] == 0


@pytest.mark.long_only
@pytest.mark.extension_only("in the plain install the tables must keep their owner")
@pytest.mark.parametrize("table", ["claim_check", "idempotency"])
def test_transferred_tables_are_refused(db, app, table):
    with role(db) as owner:
        relay = endpoint_relay(db, app)
        db.sql(f"ALTER TABLE acemq.{table} OWNER TO {owner}")
        try:
            result = relay.call("check")
        finally:
            db.sql(f"ALTER TABLE acemq.{table} OWNER TO postgres")
    assert result.returncode == 1 and f"Return acemq.{table} to the owner of the extension" in result.stderr
