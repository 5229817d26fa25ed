"""Copies orders to invoices with the defaults of FastStream, on aiokafka."""

import asyncio
import os

from faststream import FastStream  # type: ignore[import-not-found]
from faststream.kafka import KafkaBroker  # type: ignore[import-not-found]

broker = KafkaBroker(os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(","))


@broker.subscriber("orders", group_id="billing", auto_offset_reset="earliest")  # type: ignore[untyped-decorator]
@broker.publisher("invoices")  # type: ignore[untyped-decorator]
async def copy(order: str) -> str:
    return order


asyncio.run(FastStream(broker).run())
