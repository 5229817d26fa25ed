//! The fetch sessions that are subscribed to a partition, and the accounting for the fetches that
//! skipped it while it was idle.

use std::sync::Arc;

use protocol::{NodeId, SessionId};
use replication::PartitionState;
use replication::fetch_session::Subscription;

use crate::core::counts::TopicCounters;

/// A partition's subscriptions. Closed ones are dropped by the next change, or when the list is
/// full.
#[derive(Debug, Default)]
pub(super) struct Subscribers(Vec<Arc<Subscription>>);

impl Subscribers {
    pub(super) fn add(&mut self, subscription: Arc<Subscription>, counts: &TopicCounters) {
        if self.0.len() == self.0.capacity() {
            self.count_skipped(counts);
            // Leaving as much room as there are entries keeps the amortized cost constant.
            self.0.reserve(self.0.len());
        }
        self.0.push(subscription);
    }

    pub(super) fn on_change(&mut self, counts: &TopicCounters) {
        self.0.iter().for_each(Subscription::on_change);
        self.count_skipped(counts);
    }

    /// Counts the fetches that skipped the partition as if they had read it, and drops the closed
    /// subscriptions.
    pub(super) fn count_skipped(&mut self, counts: &TopicCounters) {
        let mut skipped = 0;
        self.0.retain(|subscription| {
            // Tested first, because the count is final only once the subscription is closed.
            let is_closed = subscription.is_closed();
            skipped += subscription.take_skipped();
            !is_closed
        });
        if skipped > 0 {
            counts.fetch_requests.add(skipped);
        }
    }

    pub(super) fn sessions(&self) -> Vec<SessionId> {
        let open = self.0.iter().filter(|subscription| !subscription.is_closed());
        open.map(|subscription| subscription.session_id()).collect()
    }
}

/// The followers whose fetches skip a partition. Each of those fetches would have found the
/// follower caught up (H09), so its time is copied from the session when the partition is locked.
#[derive(Debug, Default)]
pub(super) struct IdleFollowers(Vec<(NodeId, Arc<Subscription>)>);

impl IdleFollowers {
    pub(super) fn add(&mut self, follower: NodeId, subscription: Arc<Subscription>) {
        self.0.push((follower, subscription));
    }

    /// Makes the follower's session read the partition again.
    pub(super) fn wake(&mut self, follower: NodeId) {
        if let Some(at) = self.0.iter().position(|(id, _)| *id == follower) {
            self.0.swap_remove(at).1.on_change();
        }
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    pub(super) fn record_fetches(&self, state: &mut PartitionState) {
        for (follower, subscription) in &self.0 {
            if let Some(at) = subscription.last_skipped_at() {
                state.on_idle_follower_fetch(*follower, at);
            }
        }
    }
}
