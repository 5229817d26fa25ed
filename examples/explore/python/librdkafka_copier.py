"""A service that copies orders to invoices exactly once, with confluent-kafka."""

import faulthandler
import sys

from common import BOOTSTRAP, is_record, subscribe
from confluent_kafka import OFFSET_BEGINNING, KafkaException, Producer, TopicPartition

# After an outage, the default "rebootstrap" can stall `send_offsets_to_transaction`.
recovery = "rebootstrap" if "--rebootstrap" in sys.argv else "none"
# That call can also wait forever for a dead coordinator, whatever timeout it is given.
has_watchdog = "--no-watchdog" not in sys.argv
config = {"bootstrap.servers": BOOTSTRAP, "metadata.recovery.strategy": recovery}
producer = Producer({**config, "transactional.id": "billing"})
producer.init_transactions()
consumer = subscribe("orders")

while True:
    order = consumer.poll(1)
    if order is None or not is_record(order):
        continue
    producer.begin_transaction()
    try:
        producer.produce("invoices", order.value(), order.key())
        # An abort while the client retries a batch can hang, or lose the next record.
        if "--no-flush" not in sys.argv:
            producer.flush()
        partition, offset = order.partition(), order.offset()
        assert partition is not None and offset is not None
        consumed = [TopicPartition("orders", partition, offset + 1)]
        if has_watchdog:
            faulthandler.dump_traceback_later(10, exit=True)
        try:
            producer.send_offsets_to_transaction(consumed, consumer.consumer_group_metadata())
        finally:
            faulthandler.cancel_dump_traceback_later()
        producer.commit_transaction()
    except KafkaException as exception:
        if not exception.args[0].txn_requires_abort():
            raise
        producer.abort_transaction()
        for committed in consumer.committed(consumer.assignment()):
            if committed.offset < 0:
                committed.offset = OFFSET_BEGINNING
            consumer.seek(committed)
