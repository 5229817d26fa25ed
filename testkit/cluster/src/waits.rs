//! Polls a [`Cluster`] until leaders, ISRs, epochs, offsets or fetch sessions reach a given state.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::NodeId;
use super::cluster::Cluster;
use super::sessions::{FetchSessions, FollowerSession};
use super::view::{self, EpochStart, PartitionView};
use testkit_client::ReadRecord;

/// Polling backs off between these, so that parallel tests do not starve each other.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(5);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Cluster {
    /// Polls `condition` until it returns `Ok(Ok(value))`. It returns `Ok(Err(state))` to describe
    /// an unmet condition. Its errors are retried too.
    ///
    /// # Errors
    /// A node exits unexpectedly, or the timeout expires. The message then includes the last state.
    pub fn wait_for<T>(
        &mut self,
        what: &str,
        mut condition: impl FnMut(&Cluster) -> Result<std::result::Result<T, String>>,
    ) -> Result<T> {
        let deadline = Instant::now() + self.plan.spec.timeout;
        let mut interval = MIN_POLL_INTERVAL;
        loop {
            let seen = match condition(self) {
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(seen)) => seen,
                Err(error) => format!("{error:#}"),
            };
            self.check_alive()?;
            if Instant::now() > deadline {
                bail!(
                    "timed out after {:?} waiting for {what}; last state: {seen}",
                    self.plan.spec.timeout
                );
            }
            std::thread::sleep(interval);
            interval = (2 * interval).min(MAX_POLL_INTERVAL);
        }
    }

    /// Fails if a node has exited, unless an injected disk failure explains it.
    fn check_alive(&mut self) -> Result<()> {
        for node in self.supervisor.reap_exited()? {
            if !self.supervisor.has_fatal_disk_fault(node)? {
                bail!("node {node} exited unexpectedly:\n{}", self.output(node));
            }
        }
        Ok(())
    }

    /// Waits until every running broker reports exactly the running brokers as live.
    pub fn wait_until_all_live(&mut self) -> Result<()> {
        let nodes = self.running_brokers();
        self.wait_for("all brokers to be live on all nodes", move |cluster| {
            for node in &nodes {
                let live = view::live_nodes(&cluster.internal_client(*node)?.metadata()?);
                if live != nodes {
                    return Ok(Err(format!("node {node} sees {live:?}")));
                }
            }
            Ok(Ok(()))
        })
    }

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
            if isr == wanted {
                Ok(Ok(()))
            } else {
                Ok(Err(format!("{seen:?}, expected {wanted:?}")))
            }
        })
    }

    /// Waits until `leader` leads the partition, and returns the leader epoch.
    ///
    /// # Errors
    /// See [`Cluster::wait_for`].
    pub fn wait_for_leader(&mut self, topic: &str, partition: i32, leader: NodeId) -> Result<i32> {
        let what = format!("node {leader} to lead");
        let seen =
            self.wait_for_partition(&what, topic, partition, |seen| seen.leader == leader)?;
        Ok(seen.leader_epoch)
    }

    /// Waits until a partition satisfies `predicate`, and returns its state.
    ///
    /// # Errors
    /// See [`Cluster::wait_for`].
    pub fn wait_for_partition(
        &mut self,
        what: &str,
        topic: &str,
        partition: i32,
        predicate: impl Fn(&PartitionView) -> bool,
    ) -> Result<PartitionView> {
        self.wait_for(what, |cluster| {
            let seen = cluster.view();
            let found = seen.partition(topic, partition);
            let found = found.with_context(|| format!("unknown partition {topic}-{partition}"))?;
            Ok(if predicate(found) { Ok(found.clone()) } else { Err(format!("{found:?}")) })
        })
    }

    /// Waits until a replica's high watermark is at `offset` or past it.
    ///
    /// # Errors
    /// See [`Cluster::wait_for_partition`].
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
    /// See [`Cluster::wait_for_partition`].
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

    /// Waits for a leader with at least this epoch, and returns its id.
    ///
    /// # Errors
    /// See [`Cluster::wait_for`].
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
        let nodes = self.running_brokers();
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
    /// See [`Cluster::wait_for_partition`].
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

    /// Waits until a replica's [`Cluster::epochs`] equal `epochs`.
    ///
    /// # Errors
    /// See [`Cluster::wait_for`].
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

    /// Waits until a broker's fetch session statistics satisfy `predicate`, and returns them.
    ///
    /// # Errors
    /// See [`Cluster::fetch_sessions`] and [`Cluster::wait_for`].
    pub fn wait_for_fetch_sessions(
        &mut self,
        node: NodeId,
        what: &str,
        predicate: impl Fn(FetchSessions) -> bool,
    ) -> Result<FetchSessions> {
        self.fetch_sessions(node)?;
        self.wait_for(&format!("the fetch sessions of node {node}: {what}"), |cluster| {
            let seen = cluster.fetch_sessions(node)?;
            Ok(if predicate(seen) { Ok(seen) } else { Err(format!("{seen:?}")) })
        })
    }

    /// Waits until a follower's fetch session satisfies `predicate`, and returns it.
    ///
    /// # Errors
    /// See [`Cluster::follower_session`] and [`Cluster::wait_for`].
    pub fn wait_for_follower_session(
        &mut self,
        follower: NodeId,
        leader: NodeId,
        what: &str,
        predicate: impl Fn(FollowerSession) -> bool,
    ) -> Result<FollowerSession> {
        self.follower_session(follower, leader)?;
        let what = format!("the session of node {follower} at node {leader}: {what}");
        self.wait_for(&what, |cluster| {
            let seen = cluster.follower_session(follower, leader)?;
            let seen = seen.context("the follower has not fetched yet")?;
            Ok(if predicate(seen) { Ok(seen) } else { Err(format!("{seen:?}")) })
        })
    }
}
