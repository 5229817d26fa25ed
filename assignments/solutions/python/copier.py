"""Copies each order to the topic `archive`."""

from clients import CLUSTER, TransactionalProducer, records, subscribe

producer = TransactionalProducer({**CLUSTER, "transactional.id": "copier"})
producer.init_transactions()
consumer = subscribe("copier")

for record, order in records(consumer):
    producer.begin_transaction()
    producer.produce("archive", order, record.key())
    # The offsets commit or abort with the copy, and the group metadata fences a zombie.
    positions = [it for it in consumer.position(consumer.assignment()) if it.offset >= 0]
    producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata())
    producer.commit_transaction()
