"""A job that publishes payments and waits for each acknowledgement, with aiokafka."""

import asyncio

from aiokafka import AIOKafkaProducer
from common import BOOTSTRAP, REPAIRED


async def main() -> None:
    if REPAIRED:
        producer = AIOKafkaProducer(bootstrap_servers=BOOTSTRAP, acks="all")
    else:
        # Bug: aiokafka defaults to acks=1, so the leader acknowledges before it has replicated.
        producer = AIOKafkaProducer(bootstrap_servers=BOOTSTRAP)
    async with producer:
        for number in range(6):
            await producer.send_and_wait("payments", f"payment-{number}".encode())


asyncio.run(main())
