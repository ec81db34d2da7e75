"""A FastStream service, which prints what the SQL responder answers, and then doubles numbers on request."""

import asyncio
import os

from faststream.rabbit import RabbitBroker, RabbitQueue

broker = RabbitBroker(os.environ["BROKER_URL"])


@broker.subscriber(RabbitQueue("double", declare=False))
async def double(n: int):
    return {"n": 2 * n}


async def main():
    await broker.start()
    reply = await broker.request({"sku": "gold"}, "quotes", timeout=60)
    print("failed:", reply.headers["acemq-error"], flush=True)
    await asyncio.Future()


asyncio.run(main())
