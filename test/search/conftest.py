import pytest


@pytest.fixture
def queue_vhost(broker):
    """A virtual host with the quorum queue products-1, and its dead letters in products-1.dlq."""
    broker.ensure_running()
    vhost = broker.vhost()
    vhost.declare("products-1.dlq")
    vhost.declare("products-1", x_queue_type="quorum", x_dead_letter_exchange="",
                  x_dead_letter_routing_key="products-1.dlq")
    yield vhost
    broker.delete_vhost(vhost)
