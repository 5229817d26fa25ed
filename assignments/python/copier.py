"""Copies each order to the topic `archive`."""

from clients import CLUSTER, TransactionalProducer, records, subscribe

producer = TransactionalProducer({**CLUSTER, "transactional.id": "copier"})
producer.init_transactions()
consumer = subscribe("copier")

for record, order in records(consumer):
    producer.begin_transaction()
    producer.produce("archive", order, record.key())
    producer.commit_transaction()
    consumer.commit(message=record, asynchronous=False)
