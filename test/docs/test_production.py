"""The guide's set-up for production has a clean doctor, and the two installs have the checks that the manual says."""

import contextlib
import re
import types

import pytest

from checks import await_until
from cluster import Cluster
from doctor import LONGEST_TIMEOUT, await_clean_doctor
from pages import REFERENCE, text_of
from shop import Shop, plan_of


@contextlib.contextmanager
def busy_shop(broker, install, **options):
    """With two processes of each kind: two handlers for each consumer, and each command twice."""
    with Cluster(preload=None if install == "plain" else "acemq") as cluster, Shop(cluster, broker, install) as shop:
        for part in plan_of(install, concurrency=2, **options):
            for _ in range(2 if part.kind == "command" else 1):
                shop.run(part)
        shop.do_business()
        yield shop


def checks_of(shop):
    return {name for (name,) in shop.sql('SELECT "check" FROM acemq.doctor()')}


def listed_as_only_in(install):
    page = text_of(REFERENCE / "plain-install.md")
    sentence = re.search(rf"^Only the {install} has (.*?)\.", page, re.M | re.S)[1]
    return {" ".join(name.split()) for name in re.findall(r"`([^`]+)`", sentence)}


@pytest.mark.parametrize("options, idle", [({"timeout": '"2 s"'}, 14), ({}, LONGEST_TIMEOUT)],
                         ids=["short", "long"])
@pytest.mark.compares_installs
@pytest.mark.timeout(600)
@pytest.mark.long_only
def test_the_doctor_is_clean_after_an_idle_spell(broker, options, idle):
    """Both installs at once, so that they share the wait."""
    with busy_shop(broker, "extension", **options) as extension, busy_shop(broker, "plain", **options) as plain:
        for shop in (extension, plain):
            await_until(lambda shop=shop: shop.results() == shop.right_results(), 60, shop.results, 0.2)
        await_clean_doctor(types.SimpleNamespace(sql=lambda query: extension.sql(query) + plain.sql(query)), idle=idle)
        assert extension.complaints() == plain.complaints() == []
        assert [re.findall("has a problem.*|no progress.*", relay.logged()) for relay in plain.relays] == [[]] * 4

        # The check "span export" exists only with an endpoint.
        assert checks_of(extension) - checks_of(plain) | {"span export"} == listed_as_only_in("extension")
        assert checks_of(plain) - checks_of(extension) == listed_as_only_in("plain SQL install")
