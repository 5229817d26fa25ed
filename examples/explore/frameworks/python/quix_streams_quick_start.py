"""Copies orders to invoices with the defaults of Quix Streams."""

import os

from quixstreams import Application  # type: ignore[import-not-found]

app = Application(
    broker_address=os.environ["KAFKA_BOOTSTRAP_SERVERS"],
    consumer_group="billing",
    auto_offset_reset="earliest",
)
orders = app.topic("orders", value_deserializer="bytes")
invoices = app.topic("invoices", value_serializer="bytes")
app.dataframe(orders).to_topic(invoices)
app.run()
