//! The subscriptions and assignments that the consumers in a classic group exchange.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use protocol::Message;
use protocol::messages::consumer_protocol_assignment::TopicPartition;
use protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};

/// Version of the consumer protocol's subscription and assignment payloads.
const CONSUMER_VERSION: i16 = 1;

/// Encodes the subscription of an eager consumer, which owns no partitions when it joins.
pub fn subscription(topic: &str, user_data: Option<Bytes>) -> Bytes {
    let topics = vec![topic.to_owned()];
    let subscription = ConsumerProtocolSubscription { topics, user_data, ..Default::default() };
    versioned(subscription.to_bytes(CONSUMER_VERSION).unwrap_or_default())
}

/// Decodes the topics of a subscription. An empty or malformed payload has none.
pub fn subscribed(bytes: &Bytes) -> Vec<String> {
    decoded::<ConsumerProtocolSubscription>(bytes).topics
}

/// Encodes an assignment, as the leader of a classic group does.
pub fn assignment(topic: &str, partitions: Vec<i32>) -> Bytes {
    let topic = TopicPartition { topic: topic.to_owned(), partitions };
    let assignment =
        ConsumerProtocolAssignment { assigned_partitions: vec![topic], user_data: None };
    versioned(assignment.to_bytes(CONSUMER_VERSION).unwrap_or_default())
}

/// Decodes an assignment. An empty or malformed payload has no partitions.
pub fn assigned(bytes: &Bytes) -> Vec<i32> {
    let read = decoded::<ConsumerProtocolAssignment>(bytes);
    read.assigned_partitions.into_iter().flat_map(|topic| topic.partitions).collect()
}

fn decoded<M: Message + Default>(bytes: &Bytes) -> M {
    let mut rest = bytes.clone();
    if rest.len() < 2 {
        return M::default();
    }
    let version = rest.get_i16();
    M::from_bytes(rest, version).unwrap_or_default()
}

fn versioned(message: Bytes) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(CONSUMER_VERSION);
    bytes.put(message);
    bytes.freeze()
}
