//! The classic consumer protocol's subscriptions and assignments, and the range assignor.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use bytes::Bytes;
use protocol::messages::consumer_protocol_assignment::TopicPartition;
use protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use protocol::{Decoder, Message};

use crate::offsets::{Partition, by_topic};

/// Later versions only append fields, so version 0 reads them all.
fn decode<M: Message>(bytes: Bytes) -> Result<M> {
    let mut decoder = Decoder::new(bytes);
    decoder.get_i16()?;
    Ok(M::decode(&mut decoder, 0)?)
}

fn encode(message: &impl Message) -> Result<Bytes> {
    Ok([&0_i16.to_be_bytes()[..], &message.to_bytes(0)?].concat().into())
}

pub(super) fn encode_subscription(topics: Vec<String>) -> Result<Bytes> {
    encode(&ConsumerProtocolSubscription { topics, ..Default::default() })
}

pub(super) fn decode_subscription(bytes: Bytes) -> Result<Vec<String>> {
    Ok(decode::<ConsumerProtocolSubscription>(bytes)?.topics)
}

pub(super) fn encode_assignment(partitions: &[Partition]) -> Result<Bytes> {
    let topics = by_topic(partitions).into_iter();
    let topics = topics.map(|(topic, partitions)| TopicPartition { topic, partitions });
    encode(&ConsumerProtocolAssignment { assigned_partitions: topics.collect(), user_data: None })
}

/// Reads a member's assignment. It is empty during a rebalance.
pub(crate) fn decode_assignment(bytes: Bytes) -> Result<BTreeSet<Partition>> {
    let mut partitions = BTreeSet::new();
    if !bytes.is_empty() {
        for topic in decode::<ConsumerProtocolAssignment>(bytes)?.assigned_partitions {
            partitions.extend(topic.partitions.iter().map(|index| (topic.topic.clone(), *index)));
        }
    }
    Ok(partitions)
}

/// Gives each subscriber of a topic a contiguous range of its partitions.
pub(super) fn assign_ranges(
    subscriptions: &BTreeMap<String, Vec<String>>,
    partitions: &BTreeSet<Partition>,
) -> BTreeMap<String, Vec<Partition>> {
    let mut shares: BTreeMap<_, Vec<_>> =
        subscriptions.keys().map(|member| (member.clone(), Vec::new())).collect();
    for (topic, indexes) in by_topic(partitions) {
        let members = subscriptions.iter().filter(|(_, topics)| topics.contains(&topic));
        let members: Vec<&String> = members.map(|(member, _)| member).collect();
        let mut left = &indexes[..];
        for (rank, member) in members.iter().enumerate() {
            let (range, rest) = left.split_at(left.len().div_ceil(members.len() - rank));
            let share = shares.entry((*member).clone()).or_default();
            share.extend(range.iter().map(|index| (topic.clone(), *index)));
            left = rest;
        }
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_cover_each_partition_once_and_follow_subscriptions() {
        let topics = |names: &str| names.chars().map(String::from).collect::<Vec<_>>();
        let members = [("1", "a"), ("2", "ab"), ("3", "c")];
        let members = members.map(|(id, names)| (id.to_owned(), topics(names))).into();
        let all =
            [("a", 0), ("a", 1), ("a", 2), ("b", 0)].map(|(name, index)| (name.to_owned(), index));
        let shares = assign_ranges(&members, &all.clone().into());
        assert_eq!([&shares["1"][..], &shares["2"], &shares["3"]], [&all[..2], &all[2..], &[]]);
        assert_eq!(decode_assignment(encode_assignment(&all).unwrap()).unwrap(), all.into());
    }
}
