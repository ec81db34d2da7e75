"""The broker of the frameworks, and their programs."""

import pytest

import pins
import processes
from other_side import Programs
from rabbit import Broker


@pytest.fixture(scope="module")
def broker(broker):
    """RabbitMQ 4 with MQTT.  It comes from conda-forge if the session's broker is older."""
    scripts = broker.scripts if broker.version() >= (4, 0) else pins.rabbitmq_4()
    port, = processes.free_ports(1)
    with Broker({"mqtt.listeners.tcp.local": f"127.0.0.1:{port}"}, ["rabbitmq_mqtt"], scripts) as server:
        assert server.version() >= (4, 0)
        server.mqtt_port = port
        yield server


@pytest.fixture
def programs(db, tmp_path):
    return Programs(db.vhost, tmp_path)
