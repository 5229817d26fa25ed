"""librdkafka's Python client goes on reading where it was before an unclean election (E03, KIP-320):
it must ask where its leader epoch ended and go back to there, not to the log's begin or end.

usage: truncation_confluent.py BOOTSTRAP PREFIX TOPIC OFFSET LEADER_EPOCH EXPECTED_OFFSET
"""
import sys

from confluent_kafka import Consumer, TopicPartition

BOOTSTRAP, PREFIX, TOPIC = sys.argv[1:4]
OFFSET, LEADER_EPOCH, EXPECTED = map(int, sys.argv[4:7])

consumer = Consumer({
    "bootstrap.servers": BOOTSTRAP, "group.id": PREFIX,
    "enable.auto.commit": False, "auto.offset.reset": "earliest",
})
consumer.assign([TopicPartition(TOPIC, 0, OFFSET, leader_epoch=LEADER_EPOCH)])
message = consumer.poll(30)
assert message is not None, "nothing was read"
assert message.error() is None, message.error()
assert message.offset() == EXPECTED, f"it went on at {message.offset()}"
assert message.leader_epoch() > LEADER_EPOCH, f"a record of epoch {message.leader_epoch()}"
consumer.close()
print("ok")
