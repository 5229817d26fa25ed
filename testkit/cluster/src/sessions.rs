//! Observes fetch sessions (KIP-227) through a broker's metrics and through the follower requests
//! that pass the fault proxy.

use anyhow::{Context, Result};

use super::NodeId;
use super::cluster::Cluster;
use crate::metrics::MetricsPage;

/// The configuration key for a node's metrics address.
pub(super) const METRICS_LISTENER: &str = "highwater.metrics.listener";

/// Statistics of a broker's fetch session cache, covering followers and consumers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchSessions {
    /// Number of cached sessions.
    pub open: u64,
    /// Total number of partitions in those sessions.
    pub partitions: u64,
    /// Number of evictions since the broker started.
    pub evicted: u64,
}

/// The session fields of a follower's Fetch request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FollowerSession {
    /// Session id, or 0 without a session.
    pub id: i32,
    /// Session epoch: 0 opens a session, -1 closes it, and each request increments it.
    pub epoch: i32,
}

impl Cluster {
    /// Scrapes a node's metrics.
    ///
    /// # Errors
    /// The cluster was built without [`super::ClusterBuilder::with_metrics`], or the scrape fails.
    pub fn metrics(&self, node: NodeId) -> Result<MetricsPage> {
        let settings = &self.supervisor.launch_of(node)?.settings;
        let address = settings.get(METRICS_LISTENER);
        MetricsPage::scrape(address.context("this cluster was built without `with_metrics(true)`")?)
    }

    /// Reads a broker's fetch session statistics.
    ///
    /// # Errors
    /// See [`Cluster::metrics`].
    pub fn fetch_sessions(&self, node: NodeId) -> Result<FetchSessions> {
        let page = self.metrics(node)?;
        let number = |name: &str| {
            let name = format!("kafka_server_fetchsessioncache_{name}");
            page.plain(&name).map(|value| value as u64)
        };
        Ok(FetchSessions {
            open: number("numincrementalfetchsessions")?,
            partitions: number("numincrementalfetchpartitionscached")?,
            evicted: number("incrementalfetchsessionevictions_total")?,
        })
    }

    /// The session in a follower's most recent Fetch to a leader, or `None` before the first. With
    /// `num.replica.fetchers` above 1, it may belong to any of the fetchers.
    ///
    /// # Errors
    /// The cluster has no fault proxy.
    pub fn follower_session(
        &self,
        follower: NodeId,
        leader: NodeId,
    ) -> Result<Option<FollowerSession>> {
        Ok(self.faults()?.follower_session(follower, leader))
    }
}
