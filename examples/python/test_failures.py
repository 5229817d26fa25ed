"""Five failure tests for a Kafka client. docs/testing/clients.md shows how to run them."""

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from highwater import Cluster


def test_leader_dies_mid_produce(highwater: Cluster) -> None:
    highwater.create_topic("orders", config={"min.insync.replicas": 2})
    # The leader dies while the first batch is in flight.
    delay = highwater.client_fault("delay", api="Produce", when="after", delay_ms=30_000, count=1)
    config = {"bootstrap.servers": highwater.bootstrap, "topic.metadata.refresh.interval.ms": 100}
    producer = Producer({**config, "enable.idempotence": True})
    orders, errors = [f"order {n}" for n in range(100)], []
    for order in orders:
        producer.produce("orders", order, on_delivery=lambda error, _: errors.append(error))
    delay.wait()
    highwater.kill("leader:orders")
    producer.flush(30)
    assert errors == [None] * 100
    assert highwater.consume("orders") == orders


@pytest.mark.parametrize(("idempotent", "copies"), [(False, 2), (True, 1)])
def test_lost_ack(highwater: Cluster, idempotent: bool, copies: int) -> None:
    highwater.create_topic("orders")
    fault = highwater.client_fault("drop-response", api="Produce", topic="orders", count=1)
    config = {"bootstrap.servers": highwater.bootstrap, "enable.idempotence": idempotent}
    producer = Producer(config)
    producer.produce("orders", "pay 10")
    assert producer.flush(30) == 0
    assert fault.hits == 1
    assert highwater.consume("orders") == ["pay 10"] * copies


def test_chosen_error(highwater: Cluster) -> None:
    highwater.create_topic("orders")
    fault = highwater.client_fault("error", api="Produce", error="NOT_ENOUGH_REPLICAS", count=3)
    producer = Producer({"bootstrap.servers": highwater.bootstrap, "retries": 1})
    errors = []
    for order in ["fails twice", "fails once"]:
        producer.produce("orders", order, on_delivery=lambda error, _: errors.append(error))
        producer.flush(30)
    assert errors == [KafkaError.NOT_ENOUGH_REPLICAS, None]
    assert fault.hits == 3
    assert highwater.consume("orders") == ["fails once"]


# The fourth broker has no replica and stays up: librdkafka can stall if Metadata lists no broker.
@pytest.mark.highwater(brokers=4)
def test_consumer_meets_truncation(highwater: Cluster) -> None:
    highwater.create_topic("orders", replicas=[[1, 2, 3]])
    highwater.produce("orders", ["a", "b", "c", "d"])
    config = {"bootstrap.servers": highwater.bootstrap, "topic.metadata.refresh.interval.ms": 100}
    with Consumer({**config, "group.id": "billing", "enable.auto.commit": False}) as consumer:
        consumer.assign([TopicPartition("orders", 0, 0)])
        assert [m.value() for m in consumer.consume(4, 30)] == [b"a", b"b", b"c", b"d"]
        highwater.lose_records("orders", 2)
        highwater.produce("orders", ["x"])
        # The consumer detects the truncation (KIP-320) and goes back from offset 4 to 2.
        message = consumer.poll(30)
        assert (message.offset(), message.value()) == (2, b"x")


@pytest.mark.parametrize(("config", "survivors"), [({}, []), ({"flush.messages": 1}, ["paid"])])
def test_power_loss(highwater: Cluster, config: dict[str, int], survivors: list[str]) -> None:
    highwater.create_topic("orders", config=config)
    producer, errors = Producer({"bootstrap.servers": highwater.bootstrap, "acks": "all"}), []
    producer.produce("orders", "paid", on_delivery=lambda error, _: errors.append(error))
    producer.flush(30)
    assert errors == [None]
    # acks=all means replicated, not synced to disk.
    for broker in (1, 2, 3):
        highwater.power_loss(broker)
    for broker in (1, 2, 3):
        highwater.start(broker)
    highwater.wait("orders", role="leader", isr=[1, 2, 3])
    assert highwater.consume("orders") == survivors
