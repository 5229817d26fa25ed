"""A service that copies orders to invoices exactly once, with aiokafka. It exits on any error."""

import asyncio

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, ConsumerRebalanceListener, TopicPartition
from common import BOOTSTRAP

in_transaction = asyncio.Lock()


class FinishTransaction(ConsumerRebalanceListener):
    """aiokafka rebalances in the background, and must not read offsets during a transaction."""

    async def on_partitions_revoked(self, revoked: list[TopicPartition]) -> None:
        async with in_transaction:
            pass

    async def on_partitions_assigned(self, assigned: list[TopicPartition]) -> None:
        pass


async def main() -> None:
    producer = AIOKafkaProducer(bootstrap_servers=BOOTSTRAP, transactional_id="billing")
    consumer = AIOKafkaConsumer(
        bootstrap_servers=BOOTSTRAP,
        group_id="billing",
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        isolation_level="read_committed",
    )
    consumer.subscribe(["orders"], listener=FinishTransaction())
    async with producer, consumer:
        async for order in consumer:
            async with in_transaction, producer.transaction():
                await producer.send_and_wait("invoices", order.value, order.key)
                consumed = {TopicPartition(order.topic, order.partition): order.offset + 1}
                await producer.send_offsets_to_transaction(consumed, "billing")


asyncio.run(main())
