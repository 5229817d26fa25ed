//! Adds replicas to the internal topics that were created before enough brokers had registered.
//!
//! A broker in a container cannot know how many others will join it, so
//! `highwater.capped.internal.topics` lets it begin with fewer replicas than are configured. Each
//! partition's leader then requests a reassignment whenever another broker can hold one.

use std::time::Duration;

use controller::image::{ClusterImage, PartitionImage};
use parking_lot::Mutex;
use protocol::NodeId;
use protocol::messages::AlterPartitionReassignmentsRequest;
use protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use replication::time::Instant;

use super::Broker;
use super::internal_topics::{GROUP_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC};
use super::topic_creation::{CAPPED_TOPICS, configured_factor, replica_cap};

/// The time between checks. It is also a request's timeout, so at most one is in flight.
const INTERVAL: Duration = Duration::from_secs(2);
const REASSIGN_VERSION: i16 = 0;

/// When the capped topics are checked next.
#[derive(Debug)]
pub(super) struct TopicGrowth {
    next_check: Mutex<Instant>,
}

impl TopicGrowth {
    pub(super) fn new(now: Instant) -> Self {
        Self { next_check: Mutex::new(now) }
    }

    /// Requests the missing replicas of the partitions that this broker leads.
    pub(super) fn on_tick(&self, core: &Broker) {
        if !core.replicas.static_configs().contains_key(CAPPED_TOPICS) {
            return;
        }
        let now = core.host.clock.now().monotonic;
        {
            let mut next_check = self.next_check.lock();
            if now < *next_check {
                return;
            }
            *next_check = now + INTERVAL;
        }
        let names = [GROUP_TOPIC, TRANSACTION_TOPIC, SHARE_STATE_TOPIC];
        let topics: Vec<_> = names.iter().filter_map(|name| reassignment(core, name)).collect();
        if topics.is_empty() {
            return;
        }
        for topic in &topics {
            tracing::info!(topic = topic.name, "adding replicas on the brokers that have joined");
        }
        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        // The metadata shows the outcome, and the next check repeats a request that had no effect.
        let on_response = Box::new(|_| {});
        core.host.controller.call(None, REASSIGN_VERSION, request.into(), INTERVAL, on_response);
    }
}

/// The reassignment that a capped topic needs from this broker, if any.
fn reassignment(core: &Broker, name: &str) -> Option<ReassignableTopic> {
    let factor = replica_cap(core, name)?.min(configured_factor(core, name)?);
    let factor = usize::try_from(factor).ok()?;
    let metadata = core.metadata();
    let mut partitions = Vec::new();
    for (index, partition) in &metadata.image.topic_by_name(name)?.partitions {
        if partition.leader != core.node || partition.is_reassigning() {
            continue;
        }
        let added = new_replicas(&metadata.image, *index, partition, factor);
        if !added.is_empty() {
            let target = partition.replicas.iter().chain(&added).map(|node| node.get());
            partitions.push(ReassignablePartition {
                partition_index: *index,
                replicas: Some(target.collect()),
                ..Default::default()
            });
        }
    }
    let topic = ReassignableTopic { name: name.to_owned(), partitions, ..Default::default() };
    (!topic.partitions.is_empty()).then_some(topic)
}

/// The active brokers that bring a partition up to `factor` replicas. Partitions take them in turn.
fn new_replicas(
    image: &ClusterImage,
    index: i32,
    partition: &PartitionImage,
    factor: usize,
) -> Vec<NodeId> {
    let active = image.brokers().filter(|broker| broker.is_active()).map(|broker| broker.id);
    let mut added: Vec<_> = active.filter(|node| !partition.replicas.contains(node)).collect();
    let first = (index as usize).checked_rem(added.len()).unwrap_or(0);
    added.rotate_left(first);
    added.truncate(factor.saturating_sub(partition.replicas.len()));
    added
}
