"""A Quix Streams application that copies orders to invoices."""

import os

from quixstreams import Application  # type: ignore[import-not-found]

app = Application(
    broker_address=os.environ["KAFKA_BOOTSTRAP_SERVERS"],
    consumer_group="billing",
    auto_offset_reset="earliest",
    state_dir=os.environ["HIGHWATER_INSTANCE_DIR"],
)
orders = app.topic("orders", value_deserializer="bytes")
invoices = app.topic("invoices", value_serializer="bytes")
app.run(app.dataframe(orders).to_topic(invoices))
