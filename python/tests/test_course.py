"""What the lesson `keys-and-partitions` says about confluent-kafka."""

import pytest
from confluent_kafka import Producer


@pytest.mark.parametrize(("config", "partition"), [({}, 0), ({"partitioner": "murmur2_random"}, 2)])
def test_the_partition_of_a_key_depends_on_the_partitioner(highwater, config, partition):
    highwater.create_topic("orders", partitions=3)
    producer = Producer({"bootstrap.servers": highwater.bootstrap, **config})
    producer.produce("orders", "g", key="ann")
    assert producer.flush(30) == 0
    assert highwater.values("orders", partition=partition) == ["g"]
