//! Share fetches: the sessions of share consumers, and the long poll that acquires their records.
//!
//! The sessions are in the replica manager's session cache, and a waiting fetch is in its fetch
//! purgatory. This module connects them to the share partitions.
//!
//! | file | responsibility |
//! |---|---|
//! | `mod.rs` | starts a fetch; releases a member's records when its session ends |
//! | `delayed.rs` | when a fetch waits, and what ends the wait |
//! | `acquire.rs` | one pass over the partitions, within the response's limits |

mod acquire;
mod delayed;

use std::sync::Arc;
use std::time::Duration;

use controller::ClusterImage;
use protocol::TopicIdPartition;
use replication::fetch_session::{ClosedShareSession, ShareContext, ShareSessions};
use replication::share_partition::ShareError;

use super::ShareManager;
use crate::core::ClientGone;
use crate::core::replica_manager::{FetchKey, ReplicaManager};
use crate::core::share_settings::share_groups_enabled;
use crate::counting::Counter;
pub(crate) use acquire::{ShareFetchParams, ShareFetchResult, Target};
pub(crate) use delayed::OnShareFetched;
use delayed::ShareFetch;

/// Serves this broker's share fetches.
#[derive(Debug)]
pub(crate) struct ShareFetches {
    replicas: Arc<ReplicaManager>,
    shares: Arc<ShareManager>,
    delayed: Counter,
    expired: Counter,
    pub(crate) requests: ShareRequestCounts,
}

/// The results in ShareFetch and ShareAcknowledge responses, one for each partition.
#[derive(Debug, Default)]
pub(crate) struct ShareRequestCounts {
    pub(crate) fetches: ResultCounts,
    pub(crate) acknowledgements: ResultCounts,
}

/// Counts results, and the errors among them.
#[derive(Debug, Default)]
pub(crate) struct ResultCounts {
    pub(crate) total: Counter,
    pub(crate) failed: Counter,
}

impl ResultCounts {
    pub(crate) fn add(&self, has_failed: bool) {
        self.total.add(1);
        self.failed.add(u64::from(has_failed));
    }
}

/// The counters behind the share fetch metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ShareFetchStats {
    /// Share sessions.
    pub(crate) sessions: u64,
    /// Partitions in all share sessions.
    pub(crate) partitions: u64,
    /// The total number of sessions that ended because their connection closed.
    pub(crate) evictions: u64,
    /// Share fetches that are waiting.
    pub(crate) delayed: u64,
    /// The total number of share fetches that reached their maximum wait.
    pub(crate) expired: u64,
}

impl ShareFetches {
    pub(crate) fn new(replicas: Arc<ReplicaManager>, shares: Arc<ShareManager>) -> Arc<Self> {
        let watched = Arc::downgrade(&replicas);
        shares.watch(Box::new(move |key| {
            if let Some(replicas) = watched.upgrade() {
                let id = (key.topic_id, key.partition);
                replicas.wake_share_fetches(&FetchKey::SharePartition(key.group.clone(), id));
            }
        }));
        let (delayed, expired, requests) = Default::default();
        Arc::new(Self { replicas, shares, delayed, expired, requests })
    }

    /// The share sessions.
    pub(crate) fn sessions(&self) -> &ShareSessions {
        self.replicas.sessions().share_sessions()
    }

    /// Acquires records from `targets`, in order, and calls `reply`, immediately or later.
    pub(crate) fn fetch(
        self: &Arc<Self>,
        session: ShareContext,
        params: ShareFetchParams,
        targets: Vec<Target>,
        client: &dyn ClientGone,
        reply: OnShareFetched,
    ) {
        if targets.is_empty() {
            return reply(Vec::new());
        }
        ShareFetch::start(self, Some(session), params, targets, client, reply);
    }

    /// Looks up a partition to fetch from, and starts to load it if necessary. `is_new` means that it
    /// has just been added to the session.
    pub(crate) fn target(
        &self,
        session: &ShareContext,
        id: &TopicIdPartition,
        is_new: bool,
    ) -> Result<Target, ShareError> {
        let new_member = is_new.then_some(&**session.member());
        let share = self.shares.partition(session.group(), id, new_member)?;
        Ok(Target { share, log: self.replicas.share_log(id)? })
    }

    /// Calls `reply` after `max_wait`, or as soon as the client disconnects. This slows the retries of
    /// a client that cannot have a session.
    pub(crate) fn delay(
        self: &Arc<Self>,
        max_wait: Duration,
        client: &dyn ClientGone,
        reply: impl FnOnce() + Send + 'static,
    ) {
        let params = ShareFetchParams::idle(max_wait);
        ShareFetch::start(self, None, params, Vec::new(), client, Box::new(|_| reply()));
    }

    /// Closes a session, unless it has already ended, and releases its member's records.
    pub(crate) fn close_session(&self, session: &ShareContext) {
        if let Some(closed) = self.sessions().close(session) {
            self.release(&closed);
        }
    }

    /// Closes the sessions that `connection` opened, and releases their members' records.
    pub(crate) fn on_connection_closed(&self, connection: u64) {
        for closed in self.sessions().on_connection_closed(connection) {
            self.release(&closed);
        }
    }

    fn release(&self, closed: &ClosedShareSession) {
        self.shares.release(&closed.group, &closed.member);
        if closed.was_last {
            self.shares.on_last_session_closed(&closed.group);
        }
    }

    /// Drops the sessions if share groups have been turned off.
    pub(crate) fn on_metadata(&self, image: &ClusterImage) {
        if !share_groups_enabled(image) {
            self.sessions().clear();
        }
    }

    /// Takes a snapshot of the counters.
    pub(crate) fn stats(&self) -> ShareFetchStats {
        let sessions = self.sessions().stats();
        ShareFetchStats {
            sessions: sessions.sessions as u64,
            partitions: sessions.partitions as u64,
            evictions: sessions.evictions,
            delayed: self.delayed.get(),
            expired: self.expired.get(),
        }
    }
}
