//! A queue of per-partition updates for the controller. Updates made while a request is in flight
//! are batched into the next one, and retries can be delayed by a backoff.

use std::collections::BTreeMap;

use protocol::TopicIdPartition;
use replication::time::Instant;

/// The latest unsent update for each partition.
#[derive(Debug)]
pub(super) struct Outbox<T> {
    waiting: BTreeMap<TopicIdPartition, T>,
    in_flight: bool,
    /// The end of the current backoff.
    not_before: Option<Instant>,
}

impl<T> Default for Outbox<T> {
    fn default() -> Self {
        Self { waiting: BTreeMap::new(), in_flight: false, not_before: None }
    }
}

impl<T> Outbox<T> {
    /// Queues an update, replacing any earlier one for the partition.
    pub(super) fn put(&mut self, partition: TopicIdPartition, message: T) {
        self.waiting.insert(partition, message);
    }

    /// Requeues an update for retry, unless a newer one is queued.
    pub(super) fn put_back(&mut self, partition: TopicIdPartition, message: T) {
        self.waiting.entry(partition).or_insert(message);
    }

    /// Delays the next request until `at`.
    pub(super) fn back_off_until(&mut self, at: Instant) {
        self.not_before = Some(at);
    }

    /// Takes up to `limit` updates. They count as in flight until [`Outbox::on_response`].
    ///
    /// # Errors
    /// Nothing can be sent. Carries the end of the backoff, if that is the only reason.
    pub(super) fn take(
        &mut self,
        limit: usize,
        now: Instant,
    ) -> Result<BTreeMap<TopicIdPartition, T>, Option<Instant>> {
        if self.in_flight || self.waiting.is_empty() {
            return Err(None);
        }
        if let Some(at) = self.not_before.filter(|at| *at > now) {
            return Err(Some(at));
        }
        self.not_before = None;
        self.in_flight = true;
        let mut taken = std::mem::take(&mut self.waiting);
        if let Some(first_left) = taken.keys().nth(limit).cloned() {
            self.waiting = taken.split_off(&first_left);
        }
        Ok(taken)
    }

    /// Marks the in-flight request as finished.
    pub(super) fn on_response(&mut self) {
        self.in_flight = false;
    }

    /// When the next request can be sent, or `None` if the queue is empty.
    pub(super) fn next_send_at(&self, now: Instant) -> Option<Instant> {
        (!self.waiting.is_empty()).then(|| self.not_before.unwrap_or(now))
    }
}
