"""A job that turns Avro orders into Avro invoices, in the schema registry's wire format.

A value is a zero byte, the schema's id in four bytes, and the Avro data. The schemas are fixed here,
because a search starts no registry. A registry that runs elsewhere can serve all its runs.
"""

import io
import struct
from typing import Any

import fastavro
from common import BOOTSTRAP, REPAIRED, batches, raise_on_error, subscribe
from confluent_kafka import Producer

PREFIX = struct.Struct(">bI")
ORDER, INVOICE = 1, 2
FIELDS = {
    ORDER: {"order": "string", "quantity": "int", "price_cents": "long"},
    INVOICE: {"order": "string", "total_cents": "long"},
}


def schema(schema_id: int) -> dict[str, Any]:
    fields = [{"name": name, "type": kind} for name, kind in FIELDS[schema_id].items()]
    return {"type": "record", "name": f"Schema{schema_id}", "fields": fields}


def invoice_for(value: bytes) -> bytes:
    magic, schema_id = PREFIX.unpack_from(value)
    if (magic, schema_id) != (0, ORDER):
        raise ValueError(f"not an order: {value.hex()}")
    order: Any = fastavro.schemaless_reader(io.BytesIO(value[PREFIX.size :]), schema(ORDER), None)
    invoice = {"order": order["order"], "total_cents": order["quantity"] * order["price_cents"]}
    data = io.BytesIO()
    fastavro.schemaless_writer(data, schema(INVOICE), invoice)
    return PREFIX.pack(0, INVOICE) + data.getvalue()


consumer = subscribe("orders")
producer = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})

for orders in batches(consumer):
    for order in orders:
        # A tombstone cancels the order, and so its invoice.
        value = order.value()
        invoice = None if value is None else invoice_for(value)
        headers = order.headers() or []
        producer.produce(
            "invoices", invoice, order.key(), headers=headers, on_delivery=raise_on_error
        )
    if REPAIRED:
        producer.flush()
    # Bug: without the repair, the offsets are committed before the invoices are acknowledged.
    consumer.commit(asynchronous=False)
    producer.flush()
consumer.close()
