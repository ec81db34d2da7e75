"""What consumer_defer() accepts, and what ends a deferral."""

import psycopg2
import pytest

from cluster import fetch

pytestmark = pytest.mark.both_installs

DEFINE = "SELECT acemq.consumer_define('q', 'q', 'acemq.endpoint');"
DEFERRED = "SELECT ARRAY(SELECT jsonb_object_keys(deferred) ORDER BY 1) FROM acemq.consumer"


@pytest.fixture
def session(module_db):
    session = module_db.connect()
    yield session
    session.close()


def deploy(session, version, *events):
    fetch(session, f"SELECT acemq.deploy_try_begin('shop', %s); {DEFINE}"
                   " SELECT acemq.consumer_defer('q', e) FROM unnest(%s::text[]) e; SELECT acemq.deploy_end()",
          (version, list(events)))
    return fetch(session, DEFERRED)[0][0]


def test_an_instance_that_restarts_ends_no_deferral(session):
    assert deploy(session, 1, "in the file") == ["in the file"]
    fetch(session, "SELECT acemq.consumer_defer('q', 'by hand')")
    assert deploy(session, 1, "in the file") == ["by hand", "in the file"]
    assert '"by hand"' in session.notices[-1] and "higher version" in session.notices[-1]
    assert deploy(session, 2, "in the file") == ["in the file"]
    assert deploy(session, 3) == []


def test_a_name_that_would_defer_nothing_is_refused(session):
    fetch(session, DEFINE + "SAVEPOINT defined")
    for event, cause in [
            *((name, "white space") for name in ("refund.made ", " refund.made", "refund.made\u00a0", "\ufeffrefund")),
            *((name, "control") for name in ("refund.made\r", "refund\tmade", "refund\nmade", "refund\x7f")),
            *((name, "quotes") for name in ("'refund'", '"refund"', "`refund`", "“refund”", "‘refund’")),
            *((name, "wildcard") for name in ("refund*", "refund*.made", "refund.*", "refund.#", "*"))]:
        with pytest.raises(psycopg2.errors.InvalidParameterValue, match=cause) as refusal:
            fetch(session, "SELECT acemq.consumer_defer('q', %s)", (event,))
        assert refusal.value.diag.message_hint
        fetch(session, "ROLLBACK TO defined")


def test_unusual_names_are_accepted_and_a_comma_gets_a_notice(session):
    fetch(session, DEFINE)
    names = ["refund made", "*main.Refund", "List`1", "C#", "it's", "voilà", "退款"]
    for name in names:
        fetch(session, "SELECT acemq.consumer_defer('q', %s)", (name,))
    assert not [notice for notice in session.notices if "comma" in notice]
    fetch(session, "SELECT acemq.consumer_defer('q', 'Shop.Refund, Shop')")
    assert "comma" in session.notices[-1]
    assert sorted(fetch(session, DEFERRED)[0][0]) == sorted([*names, "Shop.Refund, Shop"])
