"""An aiokafka service that copies orders to invoices, and commits once a second."""

from __future__ import annotations

import asyncio
import os
import signal
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.errors import CommitFailedError

# The next offset of each partition that has acknowledged invoices since its last commit.
uncommitted: dict[TopicPartition, int] = {}


async def copy(
    consumer: AIOKafkaConsumer, producer: AIOKafkaProducer, stopping: asyncio.Event
) -> None:
    while not stopping.is_set():
        for partition, orders in (await consumer.getmany(timeout_ms=1000)).items():
            for order in orders:
                await producer.send_and_wait("invoices", order.value, order.key)
                uncommitted[partition] = order.offset + 1


async def commit(consumer: AIOKafkaConsumer) -> None:
    for partition in uncommitted.keys() - consumer.assignment():
        del uncommitted[partition]  # Its next owner copies these orders again.
    if not (offsets := dict(uncommitted)):
        return
    try:
        await consumer.commit(offsets)
    except CommitFailedError as failure:
        print(f"commit failed, and will be retried: {failure!r}", file=sys.stderr)
        return
    for partition, _ in offsets.items() & uncommitted.items():
        del uncommitted[partition]


async def commit_periodically(consumer: AIOKafkaConsumer, stopping: asyncio.Event) -> None:
    while not stopping.is_set():
        await asyncio.sleep(1)
        await commit(consumer)


async def main() -> None:
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    producer = AIOKafkaProducer(bootstrap_servers=servers, enable_idempotence=True)
    consumer = AIOKafkaConsumer(
        "orders",
        bootstrap_servers=servers,
        group_id="billing",
        auto_offset_reset="earliest",
        enable_auto_commit=False,
    )
    async with producer, consumer:
        await asyncio.gather(
            copy(consumer, producer, stopping), commit_periodically(consumer, stopping)
        )
        await commit(consumer)


asyncio.run(main())
