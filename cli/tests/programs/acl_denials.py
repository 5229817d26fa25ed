"""Checks the errors that librdkafka and kafka-python report for denied operations.

Alice owns the topics and groups named ok*, and may only describe the topic "listed".

usage: acl_denials.py BOOTSTRAP PREFIX
"""

import logging
import sys

import confluent_kafka
import kafka

BOOTSTRAP, PREFIX = sys.argv[1:]
TIMEOUT = 60
LIBRDKAFKA = {
    "bootstrap.servers": BOOTSTRAP,
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
    "sasl.username": "alice",
    "sasl.password": "alice-secret",
    "log_level": 0,
}
KAFKA_PYTHON = {
    "bootstrap_servers": BOOTSTRAP,
    "security_protocol": "SASL_PLAINTEXT",
    "sasl_mechanism": "PLAIN",
    "sasl_plain_username": "alice",
    "sasl_plain_password": "alice-secret",
}


def produce_with_librdkafka(topic: str) -> int:
    errors = []
    producer = confluent_kafka.Producer(LIBRDKAFKA | {"enable.idempotence": True})
    producer.produce(topic, b"x", on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT)
    return errors[0].code() if errors[0] else 0


def consume_with_librdkafka(group: str, topic: str) -> int:
    settings = {"group.id": f"{group}-librdkafka", "auto.offset.reset": "earliest"}
    consumer = confluent_kafka.Consumer(LIBRDKAFKA | settings)
    consumer.subscribe([topic])
    error = consumer.poll(TIMEOUT).error()
    consumer.close()
    return error.code() if error else 0


def produce_with_kafka_python(topic: str) -> int:
    producer = kafka.KafkaProducer(**KAFKA_PYTHON)
    try:
        producer.send(topic, b"x").get(TIMEOUT)
    except kafka.errors.BrokerResponseError as error:
        return error.errno
    finally:
        producer.close()
    return 0


def consume_with_kafka_python(group: str, topic: str) -> int:
    consumer = kafka.KafkaConsumer(
        topic,
        group_id=f"{group}-kafka-python",
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        consumer_timeout_ms=TIMEOUT * 1000,
        **KAFKA_PYTHON,
    )
    try:
        next(consumer)
    except kafka.errors.BrokerResponseError as error:
        return error.errno
    finally:
        consumer.close()
    return 0


def main() -> None:
    logging.disable()
    topic_denied = confluent_kafka.KafkaError.TOPIC_AUTHORIZATION_FAILED
    group_denied = confluent_kafka.KafkaError.GROUP_AUTHORIZATION_FAILED
    for produce, consume in (
        (produce_with_librdkafka, consume_with_librdkafka),
        (produce_with_kafka_python, consume_with_kafka_python),
    ):
        errors = [produce(topic) for topic in ("ok", "listed", "secret")]
        assert errors == [0, topic_denied, topic_denied], (produce.__name__, errors)
        cases = (("ok-1", "ok"), ("ok-2", "listed"), ("secret", "ok"))
        errors = [consume(f"{group}-{PREFIX}", topic) for group, topic in cases]
        assert errors == [0, topic_denied, group_denied], (consume.__name__, errors)
    print("ok")


main()
