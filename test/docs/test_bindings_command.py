"""The command of schemas.md finds every queue that gets an event, whoever has bound it."""

import pytest

from manual import code_block, edited

pytestmark = pytest.mark.long_only

PAGE = "registry/schemas.md"
COMMAND = code_block(PAGE, "sh", "Make a breaking change")
SHOWN = code_block(PAGE, "", "Make a breaking change")


@pytest.fixture
def shop(broker):
    """A virtual host whose bindings no database has made."""
    vhost = broker.vhost()
    yield vhost
    broker.delete_vhost(vhost)


def run(vhost, command):
    return vhost.broker.shell(edited(command, "-p shop", f"-p {vhost.name}"))


def test_it_lists_the_old_key_and_the_wildcards_of_one_exchange(shop):
    for queue, exchange, key in [("audit", "orders", "order.*"), ("ledger", "orders", "order.refunded"),
                                 ("refunds", "orders", "order.refunded"), ("refunds", "orders", "order.refunded.v2"),
                                 ("billing", "orders", "order.placed"), ("archive", "old.orders", "order.refunded"),
                                 ("partner feed", "partners", "#")]:
        shop.declare(queue, exchange, key)
    with shop.channel() as channel:
        channel.exchange_bind("partners", "orders", "order.refunded")

    assert run(shop, COMMAND) == SHOWN
    assert run(shop, edited(COMMAND, '"orders"', '"partners"')) == "# queue partner feed\n"


def test_without_its_condition_on_the_key_it_serves_a_fanout_exchange(shop):
    shop.declare("audit", "orders", "", kind="fanout")
    any_key = edited(COMMAND, ' && ($2 == "order.refunded" || $2 ~ /[*#]/)', "")
    assert run(shop, any_key).split() == ["queue", "audit"]
