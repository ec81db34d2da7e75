"""A Dramatiq worker, which sends the result of each task on as another task."""

import os
import signal

import dramatiq
from dramatiq.brokers.rabbitmq import RabbitmqBroker

broker = RabbitmqBroker(url=os.environ["BROKER_URL"], confirm_delivery=True)


@dramatiq.actor(broker=broker, queue_name="tasks")
def add(a, b):
    broker.enqueue(dramatiq.Message("sums", "keep", (a + b,), {}, {}))
    print(f"added {a} and {b}", flush=True)


dramatiq.Worker(broker, queues={"tasks"}).start()
signal.pause()
