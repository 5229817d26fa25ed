//! DescribeTopicPartitions, the only API that reports eligible leader replicas (KIP-966).

use anyhow::{Context, Result, ensure};

use super::{Backend, Node};
use crate::client::{describe_partition_request, error_name};

/// A partition according to one node, whose metadata may be stale. Lists keep the response's order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartitionDescription {
    /// The leader; -1 for none.
    pub leader: Node,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// The ISR.
    pub isr: Vec<Node>,
    /// The eligible leader replicas.
    pub eligible: Vec<Node>,
    /// The last known leader, elected if no in-sync or eligible replica remains.
    pub last_known: Vec<Node>,
}

impl dyn Backend + '_ {
    /// Describes partition 0. Fails if `node` does not know the topic.
    pub fn describe_partition(&mut self, node: Node, topic: &str) -> Result<PartitionDescription> {
        let response = self.request(node, 0, describe_partition_request(topic, 0))?;
        let topic = response.topics.into_iter().next().context("the response has no topic")?;
        ensure!(
            topic.error_code == 0,
            "b{node} cannot describe the topic: error {}",
            error_name(topic.error_code)
        );
        let partition =
            topic.partitions.into_iter().next().context("the response has no partition")?;
        Ok(PartitionDescription {
            leader: partition.leader_id,
            leader_epoch: partition.leader_epoch,
            isr: partition.isr_nodes,
            eligible: partition.eligible_leader_replicas.unwrap_or_default(),
            last_known: partition.last_known_elr.unwrap_or_default(),
        })
    }
}
