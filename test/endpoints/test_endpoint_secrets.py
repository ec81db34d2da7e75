"""While the secret is changed, the application's instances have different ones."""

import base64
import hmac
import itertools

import pytest

from consuming import await_consumer, publish_numbers
from endpoint_app import ACCEPTED, REFUSED, dead_letters, define, endpoint_relay

pytestmark = pytest.mark.both_installs

OLD, NEW = (base64.b64encode(bytes([byte]) * 32).decode() for byte in (1, 2))


def signature(request, secret):
    content = f"{request.headers['webhook-id']}.{request.headers['webhook-timestamp']}.".encode() + request.body
    return "v1," + base64.b64encode(hmac.digest(base64.b64decode(secret), content, "sha256")).decode()


def take_turns(app, *secrets):
    """Let instances with these secrets answer in turn."""
    instances = itertools.cycle(secrets)
    app.front = lambda request: (
        ACCEPTED if signature(request, next(instances)) in request.headers["webhook-signature"].split(" ") else REFUSED)


@pytest.mark.parametrize("variable, secrets", [
    (f" whsec_{OLD} ,\twhsec_{NEW},\r\n", [OLD, NEW]),
    pytest.param(f"{NEW},{OLD}", [NEW, OLD], marks=pytest.mark.long_only),
    pytest.param(f"{OLD},\n", [OLD], marks=pytest.mark.long_only),
    pytest.param(f", {NEW}", [NEW], marks=pytest.mark.long_only)], ids=["typed", "plain", "only old", "only new"])
def test_the_relay_signs_with_each_secret(db, app, variable, secrets):
    take_turns(app, *secrets)
    with endpoint_relay(db, app, ACEMQ_ENDPOINT_SECRET=variable) as relay:
        define(db)
        publish_numbers(db, range(10))
        await_consumer(db, acked=10, retried=0, last_error=None)
    posts = [request for request in app.requests if request.headers["webhook-id"] != "check"]
    assert len(posts) == 10
    for request in posts:
        assert request.headers["webhook-signature"] == " ".join(signature(request, secret) for secret in secrets)
    assert OLD not in relay.logged() and NEW not in relay.logged()


@pytest.mark.long_only
def test_a_relay_with_only_the_old_secret_still_delivers_everything_in_order(db, app):
    take_turns(app, OLD, NEW)
    with endpoint_relay(db, app, ACEMQ_ENDPOINT_SECRET=OLD):
        define(db, ordered_by="routing_key")
        publish_numbers(db, range(10))
        await_consumer(db, acked=10)
    ids = [request.message["id"] for request in app.requests if request.headers["webhook-id"] != "check"]
    assert [name for name, _ in itertools.groupby(ids)] == [f"m{n}" for n in range(10)]
    assert len(ids) > 10 and dead_letters(db) == {}
