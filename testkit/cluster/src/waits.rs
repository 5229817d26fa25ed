//! What a cluster is waited on for: leaders, ISRs, epochs, offsets and fetch sessions. Every wait ends when it is
//! so, and fails after the cluster's patience with what was seen last.

use anyhow::{Context, Result};

use super::NodeId;
use super::cluster::Cluster;
use super::sessions::{FetchSessions, FollowerSession};
use super::view::{EpochStart, PartitionView};
use testkit_client::ReadRecord;

impl Cluster {
    /// Waits until the partition is led by a node other than `old`; returns the new leader.
    pub fn wait_for_other_leader(
        &mut self,
        topic: &str,
        partition: i32,
        old: NodeId,
    ) -> Result<NodeId> {
        self.wait_for("another leader", |cluster| {
            let seen = cluster.partition(topic, partition)?;
            if seen.leader_id >= 0 && seen.leader_id != old {
                return Ok(Ok(seen.leader_id));
            }
            Ok(Err(format!("{seen:?}")))
        })
    }

    /// Waits until the ISR is exactly `isr`, in any order.
    pub fn wait_for_isr(&mut self, topic: &str, partition: i32, isr: &[NodeId]) -> Result<()> {
        let mut wanted = isr.to_vec();
        wanted.sort_unstable();
        self.wait_for("the ISR", |cluster| {
            let seen = cluster.partition(topic, partition)?;
            let mut isr = seen.isr_nodes.clone();
            isr.sort_unstable();
            if isr == wanted { Ok(Ok(())) } else { Ok(Err(format!("{seen:?}, wanted {wanted:?}"))) }
        })
    }

    /// Waits until a partition is led by this node; gives its epoch.
    ///
    /// # Errors
    /// As [`Cluster::wait_for_partition`].
    pub fn wait_for_leader(&mut self, topic: &str, partition: i32, leader: NodeId) -> Result<i32> {
        let what = format!("node {leader} to lead");
        let seen =
            self.wait_for_partition(&what, topic, partition, |seen| seen.leader == leader)?;
        Ok(seen.leader_epoch)
    }

    /// Waits until a partition is as `is_it` says; gives it as it is then.
    ///
    /// # Errors
    /// After the cluster's patience, with what was seen last.
    pub fn wait_for_partition(
        &mut self,
        what: &str,
        topic: &str,
        partition: i32,
        is_it: impl Fn(&PartitionView) -> bool,
    ) -> Result<PartitionView> {
        self.wait_for(what, |cluster| {
            let seen = cluster.look();
            let found = seen.partition(topic, partition);
            let found = found.with_context(|| format!("nobody knows {topic}-{partition}"))?;
            Ok(if is_it(found) { Ok(found.clone()) } else { Err(format!("{found:?}")) })
        })
    }

    /// Waits until a replica's high watermark is at `offset` or past it.
    ///
    /// # Errors
    /// As [`Cluster::wait_for_partition`].
    pub fn wait_for_high_watermark(
        &mut self,
        node: NodeId,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<()> {
        let what = format!("the high watermark of node {node} to reach {offset}");
        self.wait_for_partition(&what, topic, partition, |seen| {
            seen.replica(node).and_then(|replica| replica.high_watermark) >= Some(offset)
        })
        .map(|_| ())
    }

    /// Waits until a replica's log ends exactly at `offset`.
    ///
    /// # Errors
    /// As [`Cluster::wait_for_partition`].
    pub fn wait_for_log_end(
        &mut self,
        node: NodeId,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<()> {
        let what = format!("the log of node {node} to end at {offset}");
        self.wait_for_partition(&what, topic, partition, |seen| {
            seen.replica(node).and_then(|replica| replica.log_end) == Some(offset)
        })
        .map(|_| ())
    }

    /// Waits until a partition has a leader of at least this epoch; gives the leader.
    ///
    /// # Errors
    /// As [`Cluster::wait_for_partition`].
    pub fn wait_for_leader_epoch(
        &mut self,
        topic: &str,
        partition: i32,
        epoch: i32,
    ) -> Result<NodeId> {
        let what = format!("a leader of epoch {epoch}");
        let seen = self.wait_for_partition(&what, topic, partition, |seen| {
            seen.leader >= 0 && seen.leader_epoch >= epoch
        })?;
        Ok(seen.leader)
    }

    /// Waits until all running replicas hold the same records; returns them.
    pub fn wait_for_equal_replicas(
        &mut self,
        topic: &str,
        partition: i32,
    ) -> Result<Vec<ReadRecord>> {
        let nodes = self.crew.running();
        self.wait_for("equal replicas", |cluster| {
            let logs: Vec<Vec<ReadRecord>> = nodes
                .iter()
                .map(|node| cluster.read_replica(*node, topic, partition))
                .collect::<Result<_>>()?;
            if logs.windows(2).all(|pair| pair[0] == pair[1]) {
                return Ok(Ok(logs.into_iter().next().unwrap_or_default()));
            }
            let ends: Vec<_> = logs.iter().map(|log| log.last().map(|last| last.offset)).collect();
            Ok(Err(format!("last offsets {ends:?}")))
        })
    }

    /// Waits until a replica's log begins exactly at `offset`.
    ///
    /// # Errors
    /// As [`Cluster::wait_for_partition`].
    pub fn wait_for_log_start(
        &mut self,
        node: NodeId,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<()> {
        let what = format!("the log of node {node} to begin at {offset}");
        self.wait_for_partition(&what, topic, partition, |seen| {
            seen.replica(node).and_then(|replica| replica.log_start) == Some(offset)
        })
        .map(|_| ())
    }

    /// Waits until the leader epochs in a replica's own log are these, oldest first; see [`Cluster::epochs`].
    ///
    /// # Errors
    /// As [`Cluster::wait_for_partition`].
    pub fn wait_for_epochs(
        &mut self,
        node: NodeId,
        topic: &str,
        partition: i32,
        epochs: &[EpochStart],
    ) -> Result<()> {
        self.wait_for(&format!("the epochs of node {node} to be {epochs:?}"), |cluster| {
            let seen = cluster.epochs(node, topic, partition)?;
            Ok(if seen == epochs { Ok(()) } else { Err(format!("{seen:?}")) })
        })
    }

    /// Waits until the fetch sessions that a node keeps for others are as `is_it` says; gives them.
    ///
    /// # Errors
    /// As [`Cluster::fetch_sessions`], and as [`Cluster::wait_for_partition`].
    pub fn wait_for_fetch_sessions(
        &mut self,
        node: NodeId,
        what: &str,
        is_it: impl Fn(FetchSessions) -> bool,
    ) -> Result<FetchSessions> {
        self.fetch_sessions(node)?;
        self.wait_for(&format!("the fetch sessions of node {node}: {what}"), |cluster| {
            let seen = cluster.fetch_sessions(node)?;
            Ok(if is_it(seen) { Ok(seen) } else { Err(format!("{seen:?}")) })
        })
    }

    /// Waits until what a follower asks its leader with is as `is_it` says; gives it.
    ///
    /// # Errors
    /// As [`Cluster::follower_session`], and as [`Cluster::wait_for_partition`].
    pub fn wait_for_follower_session(
        &mut self,
        follower: NodeId,
        leader: NodeId,
        what: &str,
        is_it: impl Fn(FollowerSession) -> bool,
    ) -> Result<FollowerSession> {
        self.follower_session(follower, leader)?;
        let what = format!("the session of node {follower} at node {leader}: {what}");
        self.wait_for(&what, |cluster| {
            let seen = cluster.follower_session(follower, leader)?;
            let seen = seen.context("it has asked nothing yet")?;
            Ok(if is_it(seen) { Ok(seen) } else { Err(format!("{seen:?}")) })
        })
    }
}
