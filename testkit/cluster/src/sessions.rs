//! Fetch sessions (KIP-227) as they can be seen from outside: how many a node keeps by its metrics page, and
//! with which one a follower asks by its requests, which the fault proxy reads on their way.

use anyhow::{Context, Result};

use super::NodeId;
use super::cluster::Cluster;
use crate::metrics::MetricsPage;

/// The key of a node's configuration that says where its metrics are.
pub(super) const METRICS_LISTENER: &str = "highwater.metrics.listener";

/// The fetch sessions that a node keeps for those who fetch from it, followers and consumers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchSessions {
    /// How many there are.
    pub open: u64,
    /// Partitions in all of them together.
    pub partitions: u64,
    /// How many made way for others, in this life of the node.
    pub evicted: u64,
}

/// What a follower's last fetch request named.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FollowerSession {
    /// 0 asks for a new session, or for none.
    pub id: i32,
    /// 0 begins a session, -1 ends it; each request of a session counts one further.
    pub epoch: i32,
}

impl Cluster {
    /// A node's metrics, as it serves them.
    ///
    /// # Errors
    /// In a cluster without [`super::ClusterBuilder::with_metrics`], or when the node does not answer.
    pub fn metrics(&self, node: NodeId) -> Result<MetricsPage> {
        let settings = &self.crew.spec(node)?.settings;
        let address = settings.get(METRICS_LISTENER);
        MetricsPage::scrape(address.context("this cluster was built without `with_metrics(true)`")?)
    }

    /// The fetch sessions that a node keeps for others.
    ///
    /// # Errors
    /// As [`Cluster::metrics`].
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

    /// The session that a follower named when it last asked a leader; `None` before it has asked. With several
    /// fetchers (`num.replica.fetchers`) it has several sessions: that of the last request is told.
    ///
    /// # Errors
    /// As [`Cluster::faults`]: the fault proxy reads it.
    pub fn follower_session(
        &self,
        follower: NodeId,
        leader: NodeId,
    ) -> Result<Option<FollowerSession>> {
        Ok(self.faults()?.follower_session(follower, leader))
    }
}
