"""A Faust agent that copies orders to invoices. PROCESSING_GUARANTEE selects its guarantee."""

import os
from typing import Any

import faust  # type: ignore[import-not-found]

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(",")
app = faust.App(
    "billing",
    broker=[f"kafka://{server}" for server in servers],
    datadir=os.environ["HIGHWATER_INSTANCE_DIR"],
    key_serializer="raw",
    value_serializer="raw",
    processing_guarantee=os.environ.get("PROCESSING_GUARANTEE", "at_least_once"),
    topic_allow_declare=False,  # Kafka 4 has dropped the CreateTopics version that Faust sends.
    topic_disable_leader=True,
)
invoices = app.topic("invoices")


async def copy(orders: Any) -> None:  # noqa: ANN401
    async for key, value in orders.items():
        await invoices.send(key=key, value=value)


app.agent(app.topic("orders"))(copy)
app.main()
