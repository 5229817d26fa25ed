"""A Quix Streams application that copies orders to invoices, and counts each key's in its state."""

import os

from quixstreams import Application, State  # type: ignore[import-not-found]


def count(_order: bytes, state: State) -> None:
    state.set("orders", state.get("orders", 0) + 1)


app = Application(
    broker_address=os.environ["KAFKA_BOOTSTRAP_SERVERS"],
    consumer_group="billing",
    auto_offset_reset="earliest",
    state_dir=os.environ["HIGHWATER_INSTANCE_DIR"],
)
orders = app.topic("orders", value_deserializer="bytes")
invoices = app.topic("invoices", value_serializer="bytes")
app.dataframe(orders).update(count, stateful=True).to_topic(invoices)
app.run()
