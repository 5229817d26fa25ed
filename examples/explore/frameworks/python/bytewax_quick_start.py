"""Copies orders to invoices with the defaults of Bytewax, which rereads its input on a restart."""

import os

from bytewax.connectors.kafka import operators  # type: ignore[import-not-found]
from bytewax.dataflow import Dataflow  # type: ignore[import-not-found]
from bytewax.run import cli_main  # type: ignore[import-not-found]

brokers = os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(",")
flow = Dataflow("billing")
orders = operators.input("orders", flow, brokers=brokers, topics=["orders"])
operators.output("invoices", orders.oks, brokers=brokers, topic="invoices")
cli_main(flow)
