"""Start a Kafka-compatible Highwater cluster and inject failures into it.

with Cluster() as cluster:
    cluster.create_topic("orders")
    cluster.client_fault("error", api="Produce", error="NOT_ENOUGH_REPLICAS", count=3)
    run_my_producer(cluster.bootstrap)
    assert cluster.consume("orders") == ["first order"]
"""

from . import actions
from ._cluster import Cluster
from ._config import HighwaterWarning
from ._control import ClientFault, Control, Node, Record
from ._explore import explore
from ._http import ControlError, HighwaterError
from .actions import ClientFaultAction

__all__ = [
    "ClientFault",
    "ClientFaultAction",
    "Cluster",
    "Control",
    "ControlError",
    "HighwaterError",
    "HighwaterWarning",
    "Node",
    "Record",
    "actions",
    "explore",
]
