//! The waits that predate [`testkit_model::Condition`], as predicates for [`Cluster::wait_for`].
//!
//! A condition reads the controller's state. These read the same source as the released method that
//! a caller would use next, so that `leader` agrees with a `wait_for_other_leader` before it.

use std::fmt::Debug;

use anyhow::{Context, Result, ensure};
use protocol::ErrorCode;
use protocol::messages::MetadataResponse;
use testkit_client::{ReadRecord, create_topic_request};

use super::views::{PartitionView, ReplicaView};
use crate::observe::fetch_metadata;
use crate::{
    Cluster, EpochStart, FetchSessions, FollowerSession, KafkaCluster, NodeId, NodeState,
    partitions_of,
};

const EARLIEST: i64 = -2;

/// Accepts metadata in which all `count` partitions of `topic` have a leader.
pub(super) fn has_leaders(
    metadata: &MetadataResponse,
    topic: &str,
    count: usize,
) -> Result<(), String> {
    let known = partitions_of(metadata, topic);
    let led = known.iter().filter(|partition| partition.leader_id >= 0).count();
    if led == count { Ok(()) } else { Err(format!("{known:?}")) }
}

#[doc(hidden)]
impl Cluster {
    /// Unlike the action, this retries every error, accepts an existing topic and takes no snapshot,
    /// whose Fetch requests would show in a test's metrics and request log.
    pub fn create_topic(
        &mut self,
        topic: &str,
        partitions: &[&[NodeId]],
        configs: &[(&str, &str)],
    ) -> Result<()> {
        let (brokers, timeout) = (self.responsive_brokers(), self.plan.spec.timeout);
        let mut request = create_topic_request(topic, partitions, configs);
        request.timeout_ms = 20_000;
        let create = |cluster: &Cluster| {
            let node = *brokers.keys().next().context("no broker is running")?;
            let mut response = cluster.client(node)?.internal().call(5, request.clone())?;
            response.topics.pop().context("CreateTopics response has no topic")
        };
        self.wait_for_value("the topic to be created", create, |it| {
            [0, ErrorCode::TopicAlreadyExists.code()].contains(&it.error_code)
        })?;
        self.wait_for("the topic to reach all brokers", |_| {
            for (node, address) in &brokers {
                let (mut client, metadata) = fetch_metadata(address, timeout)?;
                has_leaders(&metadata, topic, partitions.len()).map_err(anyhow::Error::msg)?;
                // Roles are applied in partition order, so checking the last one is enough.
                let known = partitions_of(&metadata, topic);
                if let Some(led) = known.iter().rfind(|partition| partition.leader_id == *node) {
                    let (code, _) = client.list_offset(topic, led.partition_index, EARLIEST)?;
                    ensure!(
                        code != ErrorCode::NotLeaderOrFollower.code(),
                        "node {node} is not the leader yet"
                    );
                }
            }
            Ok(Ok(()))
        })
    }

    /// Polls `observe` until `predicate` accepts its result, and returns that.
    fn wait_for_value<T: Debug>(
        &mut self,
        what: &str,
        observe: impl Fn(&Cluster) -> Result<T>,
        predicate: impl Fn(&T) -> bool,
    ) -> Result<T> {
        self.wait_for(what, |cluster| {
            let value = observe(cluster)?;
            Ok(if predicate(&value) { Ok(value) } else { Err(format!("{value:?}")) })
        })
    }

    pub fn wait_for_other_leader(
        &mut self,
        topic: &str,
        partition: i32,
        old: NodeId,
    ) -> Result<NodeId> {
        let observe = |cluster: &Cluster| cluster.leader(topic, partition);
        self.wait_for_value("another leader", observe, |leader| *leader != old)
    }

    pub fn wait_for_isr(&mut self, topic: &str, partition: i32, isr: &[NodeId]) -> Result<()> {
        let observe = |cluster: &Cluster| cluster.partition(topic, partition);
        self.wait_for_value(&format!("the ISR {isr:?}"), observe, |it| {
            it.isr_nodes.len() == isr.len() && it.isr_nodes.iter().all(|node| isr.contains(node))
        })
        .map(drop)
    }

    pub fn wait_for_partition(
        &mut self,
        what: &str,
        topic: &str,
        partition: i32,
        predicate: impl Fn(&PartitionView) -> bool,
    ) -> Result<PartitionView> {
        let observe = |cluster: &Cluster| {
            let found = cluster.view().partition(topic, partition).cloned();
            found.with_context(|| format!("unknown partition {topic}-{partition}"))
        };
        self.wait_for_value(what, observe, predicate)
    }

    pub fn wait_for_leader(&mut self, topic: &str, partition: i32, leader: NodeId) -> Result<i32> {
        let what = format!("node {leader} to lead");
        Ok(self.wait_for_partition(&what, topic, partition, |it| it.leader == leader)?.leader_epoch)
    }

    pub fn wait_for_leader_epoch(
        &mut self,
        topic: &str,
        partition: i32,
        epoch: i32,
    ) -> Result<NodeId> {
        let what = format!("a leader of epoch {epoch}");
        let is_reached = |it: &PartitionView| it.leader >= 0 && it.leader_epoch >= epoch;
        Ok(self.wait_for_partition(&what, topic, partition, is_reached)?.leader)
    }

    fn wait_for_replica(
        &mut self,
        what: &str,
        (node, topic, partition): (NodeId, &str, i32),
        predicate: impl Fn(&ReplicaView) -> bool,
    ) -> Result<()> {
        let is_reached = |it: &PartitionView| it.replica(node).is_some_and(&predicate);
        self.wait_for_partition(what, topic, partition, is_reached).map(drop)
    }

    pub fn wait_for_high_watermark(
        &mut self,
        node: NodeId,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<()> {
        let what = format!("the high watermark of node {node} to reach {offset}");
        self.wait_for_replica(&what, (node, topic, partition), |it| {
            it.high_watermark >= Some(offset)
        })
    }

    pub fn wait_for_log_end(
        &mut self,
        node: NodeId,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<()> {
        let what = format!("the log of node {node} to end at {offset}");
        self.wait_for_replica(&what, (node, topic, partition), |it| it.log_end == Some(offset))
    }

    pub fn wait_for_log_start(
        &mut self,
        node: NodeId,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<()> {
        let what = format!("the log of node {node} to begin at {offset}");
        self.wait_for_replica(&what, (node, topic, partition), |it| it.log_start == Some(offset))
    }

    pub fn wait_for_equal_replicas(
        &mut self,
        topic: &str,
        partition: i32,
    ) -> Result<Vec<ReadRecord>> {
        let mut nodes: Vec<NodeId> = self.plan.brokers().map(|node| node.id).collect();
        nodes.retain(|node| matches!(self.state(*node), NodeState::Runs | NodeState::IsFrozen));
        self.wait_for("equal replicas", |cluster| {
            let logs = nodes.iter().map(|node| cluster.read_replica(*node, topic, partition));
            let logs: Vec<Vec<ReadRecord>> = logs.collect::<Result<_>>()?;
            if logs.windows(2).all(|pair| pair[0] == pair[1]) {
                return Ok(Ok(logs.into_iter().next().unwrap_or_default()));
            }
            let ends: Vec<_> = logs.iter().map(|log| log.last().map(|last| last.offset)).collect();
            Ok(Err(format!("last offsets {ends:?}")))
        })
    }

    pub fn wait_for_epochs(
        &mut self,
        node: NodeId,
        topic: &str,
        partition: i32,
        epochs: &[EpochStart],
    ) -> Result<()> {
        let what = format!("the epochs of node {node} to be {epochs:?}");
        let observe = |cluster: &Cluster| cluster.epochs(node, topic, partition);
        self.wait_for_value(&what, observe, |it| it == epochs).map(drop)
    }

    pub fn wait_for_fetch_sessions(
        &mut self,
        node: NodeId,
        what: &str,
        predicate: impl Fn(FetchSessions) -> bool,
    ) -> Result<FetchSessions> {
        self.fetch_sessions(node)?;
        let what = format!("the fetch sessions of node {node}: {what}");
        self.wait_for_value(&what, |cluster| cluster.fetch_sessions(node), |it| predicate(*it))
    }

    pub fn wait_for_follower_session(
        &mut self,
        follower: NodeId,
        leader: NodeId,
        what: &str,
        predicate: impl Fn(FollowerSession) -> bool,
    ) -> Result<FollowerSession> {
        self.follower_session(follower, leader)?;
        let what = format!("the session of node {follower} at node {leader}: {what}");
        let observe = |cluster: &Cluster| {
            cluster.follower_session(follower, leader)?.context("the follower has not fetched yet")
        };
        self.wait_for_value(&what, observe, |it| predicate(*it))
    }
}

#[doc(hidden)]
impl KafkaCluster {
    pub fn wait_for_all(
        &self,
        what: &str,
        condition: impl Fn(&MetadataResponse) -> Result<(), String>,
    ) -> Result<()> {
        self.wait_for_metadata(what, &condition)
    }
}
