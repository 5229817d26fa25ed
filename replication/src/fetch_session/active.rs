//! The *active* partitions of a session: those that its next fetch must read.
//!
//! A partition is idle, and skipped, from a read that had nothing to report until the partition
//! changes, a request lists it, or a request has a different [`ReadView`] or ACL version.
//!
//! Invariant: each partition of the session is in `slots` or `waiting`, has an idle subscription,
//! or is in the watch's list of woken partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::{BrokerEpoch, SessionId};

use super::context::TopicNames;
use super::pacing::Waiting;
use super::partitions::{PartitionSet, PartitionSlot, SessionPartition};
use super::subscription::{
    OwnedSubscription, SessionWait, SessionWatch, Subscription, WatchedRead,
};
use crate::partition::{FetchIsolation, FetchReader};
use crate::time::Instant;

/// The request-level parameters on which an empty read depends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadView {
    /// The consumer or follower that is fetching.
    pub reader: FetchReader,
    /// The follower's broker epoch.
    pub replica_epoch: BrokerEpoch,
    /// The upper bound on visible offsets.
    pub isolation: FetchIsolation,
    /// Whether a leader may redirect the reader to a preferred read replica (K01).
    pub may_redirect: bool,
}

/// Subscribes a session to the partition that is being read. If it is dropped instead, the
/// partition stays active and does not wake the delayed fetch.
#[derive(Debug)]
pub struct Subscriber<'a> {
    active: &'a mut ActivePartitions,
    slot: PartitionSlot,
    fetch: u64,
}

impl Subscriber<'_> {
    /// Creates the subscription, which the host must attach before it unlocks the partition.
    /// `is_idle` promises that until [`Subscription::on_change`], reading again would add nothing
    /// to a response.
    pub fn subscribe(self, read: WatchedRead, is_idle: bool) -> Arc<Subscription> {
        let Self { active, slot, fetch } = self;
        let subscription = Subscription::new(&active.watch, slot, read, is_idle.then_some(fetch));
        active.subscriptions.insert(slot, OwnedSubscription(subscription.clone()));
        if is_idle {
            active.slots.remove(&slot);
        }
        subscription
    }
}

#[derive(Debug)]
pub(super) struct ActivePartitions {
    watch: Arc<SessionWatch>,
    /// The view of the last fetch. All partitions are active while this is `None`.
    view: Option<ReadView>,
    acl_version: u64,
    slots: BTreeSet<PartitionSlot>,
    waiting: Waiting,
    subscriptions: BTreeMap<PartitionSlot, OwnedSubscription>,
}

impl ActivePartitions {
    /// The sender of the last incremental fetch.
    pub(super) fn reader(&self) -> Option<FetchReader> {
        self.view.map(|view| view.reader)
    }

    pub(super) fn new(id: SessionId) -> Self {
        Self {
            watch: SessionWatch::new(id),
            view: None,
            acl_version: 0,
            slots: BTreeSet::new(),
            waiting: Waiting::default(),
            subscriptions: BTreeMap::new(),
        }
    }

    pub(super) fn set_acl_version(&mut self, version: u64) {
        if std::mem::replace(&mut self.acl_version, version) != version {
            self.view = None;
        }
    }

    pub(super) fn on_added(&mut self, partitions: &PartitionSet, slot: PartitionSlot) {
        self.waiting.add(partitions.rank(slot), slot);
    }

    /// Activates a partition that a request or response has listed.
    pub(super) fn on_updated(&mut self, slot: PartitionSlot) {
        self.subscriptions.remove(&slot);
        self.slots.insert(slot);
    }

    pub(super) fn on_removed(&mut self, slot: PartitionSlot) {
        self.subscriptions.remove(&slot);
        self.slots.remove(&slot);
        self.waiting.forget(slot);
    }

    /// Begins a fetch, and visits the active partitions in read order.
    pub(super) fn read(
        &mut self,
        partitions: &mut PartitionSet,
        view: ReadView,
        is_paced: bool,
        now: Instant,
        names: &dyn TopicNames,
        visit: &mut dyn FnMut(PartitionSlot, &SessionPartition, Subscriber<'_>),
    ) -> SessionWait {
        if self.view.replace(view) != Some(view) {
            self.subscriptions.clear();
            partitions.for_each_mut(|slot, _| _ = self.slots.insert(slot));
        }
        let (fetch, woken) = self.watch.begin_fetch(now);
        let slots = self.in_read_order(partitions, woken, is_paced);
        let skipped = partitions.len() - slots.len();
        for slot in slots {
            self.subscriptions.remove(&slot);
            if let Some(partition) = partitions.get_mut(slot) {
                partition.resolve(names);
                visit(slot, partition, Subscriber { active: self, slot, fetch });
            }
        }
        SessionWait::new(self.watch.clone(), fetch, skipped, !self.waiting.is_empty())
    }

    /// Visits the active partitions again, with whether the last fetch subscribed to them.
    pub(super) fn read_again(
        &mut self,
        partitions: &mut PartitionSet,
        is_paced: bool,
        names: &dyn TopicNames,
        visit: &mut dyn FnMut(PartitionSlot, &SessionPartition, bool),
    ) {
        let woken = self.watch.take_woken();
        for slot in self.in_read_order(partitions, woken, is_paced) {
            if let Some(partition) = partitions.get_mut(slot) {
                partition.resolve(names);
                visit(slot, partition, self.subscriptions.contains_key(&slot));
            }
        }
    }

    /// Activates waiting partitions that are still in the session, and lists all active ones.
    fn in_read_order(
        &mut self,
        partitions: &PartitionSet,
        woken: Vec<PartitionSlot>,
        is_paced: bool,
    ) -> Vec<PartitionSlot> {
        for slot in woken {
            self.waiting.wake(partitions.rank(slot), slot);
        }
        let activated = self.waiting.take(is_paced);
        self.slots.extend(activated.filter(|slot| partitions.get(*slot).is_some()));
        let mut slots: Vec<PartitionSlot> = self.slots.iter().copied().collect();
        slots.sort_unstable_by_key(|slot| partitions.rank(*slot));
        slots
    }
}
