//! One cached share partition: its state under a lock, and what the manager must do after a change.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use protocol::{ErrorCode, LeaderEpoch, Offset, TopicIdPartition};
use replication::share_partition::{
    ShareCounts, ShareError, ShareLimits, SharePartition, StateChange,
};
use replication::time::Instant;

use super::SharePartitionKey;

/// How long a share partition stays cached without a fetch (W04).
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// How long fetches use the cached state before its state epoch is read again. A member can keep
/// its session while it is out of the group and the offsets are altered (W04).
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The pause after a failed call to the share coordinator, unless a client is waiting.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// Receives the result of a partition's acknowledgements.
pub(super) type AcknowledgeReply = Box<dyn FnOnce(Result<(), ShareError>) + Send>;

/// What a share fetch can do with a partition now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum NextFetch {
    /// Read at `fetch_offset`. Offsets from `in_flight_end` on were never acquired.
    Ready { fetch_offset: Offset, in_flight_end: Offset },
    /// The state is being read, or the lock limit is reached.
    Waiting,
    /// The share partition was dropped.
    Failed(ShareError),
}

/// A share partition in one leader epoch.
pub(crate) struct SharePartitionHandle {
    key: SharePartitionKey,
    id: TopicIdPartition,
    leader_epoch: LeaderEpoch,
    pub(super) entry: Mutex<Entry>,
}

impl fmt::Debug for SharePartitionHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SharePartition({} in epoch {})", self.key, self.leader_epoch)
    }
}

impl SharePartitionHandle {
    pub(super) fn new(
        key: SharePartitionKey,
        id: TopicIdPartition,
        leader_epoch: LeaderEpoch,
    ) -> Self {
        Self { key, id, leader_epoch, entry: Mutex::default() }
    }

    pub(crate) fn key(&self) -> &SharePartitionKey {
        &self.key
    }

    pub(crate) fn id(&self) -> &TopicIdPartition {
        &self.id
    }

    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// Takes no other lock and has no effect, so a purgatory condition can call it.
    pub(crate) fn next_fetch(&self, member: &str) -> NextFetch {
        let entry = self.entry.lock();
        match &entry.phase {
            Phase::Dropped(error) => NextFetch::Failed(error.clone()),
            Phase::Active { partition, .. } if entry.may_serve(member) => {
                let in_flight_end = partition.end_offset();
                let ready = |fetch_offset| NextFetch::Ready { fetch_offset, in_flight_end };
                partition.next_fetch_offset().map_or(NextFetch::Waiting, ready)
            }
            _ => NextFetch::Waiting,
        }
    }
}

#[derive(Default)]
pub(super) enum Phase {
    #[default]
    Loading,
    Active {
        state_epoch: i32,
        partition: SharePartition,
    },
    /// Final. The next fetch creates another handle.
    Dropped(ShareError),
}

/// The state under a share partition's lock.
#[derive(Default)]
pub(super) struct Entry {
    pub(super) phase: Phase,
    limits: ShareLimits,
    /// The acknowledgements that the next write confirms.
    pub(super) unwritten: Vec<AcknowledgeReply>,
    /// New members that wait for the next read of the state (W04).
    unchecked: BTreeSet<String>,
    /// The members that wait for the read in flight. `None` if there is no such read.
    checking: Option<BTreeSet<String>>,
    /// When to call the share coordinator again after a failure.
    retry_at: Option<Instant>,
    /// The deadline of the timer that is set.
    timer_at: Option<Instant>,
    last_used: Instant,
    last_read: Instant,
    /// Whether the group has no session on this broker.
    pub(super) is_abandoned: bool,
    steps: Steps,
}

/// What the manager does after unlocking a share partition.
#[derive(Default)]
#[must_use]
pub(super) struct Steps {
    pub(super) counts: ShareCounts,
    /// Remove the share partition from the cache.
    pub(super) remove: bool,
    /// Fail these acknowledgements, which were never sent to the share coordinator.
    pub(super) failed: Vec<(AcknowledgeReply, ShareError)>,
    pub(super) read: bool,
    pub(super) write: Option<Write>,
    pub(super) timer: Option<Instant>,
    /// Check the delayed share fetches.
    pub(super) wake: bool,
}

/// A state write and the acknowledgements that it confirms.
pub(super) struct Write {
    pub(super) state_epoch: i32,
    pub(super) change: StateChange,
    pub(super) replies: Vec<AcknowledgeReply>,
}

impl Entry {
    pub(super) fn partition(&mut self) -> Option<&mut SharePartition> {
        match &mut self.phase {
            Phase::Active { partition, .. } => Some(partition),
            _ => None,
        }
    }

    pub(super) fn state_epoch(&self) -> Option<i32> {
        match self.phase {
            Phase::Active { state_epoch, .. } => Some(state_epoch),
            _ => None,
        }
    }

    pub(super) fn is_dropped(&self) -> bool {
        matches!(self.phase, Phase::Dropped(_))
    }

    /// Whether the state has been read since `member` added the partition to its session.
    pub(super) fn may_serve(&self, member: &str) -> bool {
        !self.unchecked.contains(member)
            && !self.checking.as_ref().is_some_and(|members| members.contains(member))
    }

    pub(super) fn on_fetch(&mut self, new_member: Option<&str>, now: Instant) {
        self.last_used = now;
        self.is_abandoned = false;
        self.unchecked.extend(new_member.map(str::to_owned));
    }

    pub(super) fn needs_check(&self) -> bool {
        !self.unchecked.is_empty() || self.last_used >= self.last_read + RECHECK_INTERVAL
    }

    pub(super) fn set_limits(&mut self, limits: ShareLimits) {
        self.limits = limits;
        if let Some(partition) = self.partition() {
            partition.set_limits(limits);
        }
    }

    pub(super) fn wake(&mut self) {
        self.steps.wake = true;
    }

    /// Replaces the state with one that was read.
    pub(super) fn activate(&mut self, state_epoch: i32, partition: SharePartition) {
        self.leave_phase(Phase::Active { state_epoch, partition }, &not_leader());
        self.set_limits(self.limits);
        self.end_read();
    }

    /// Forgets the state, which the read in flight has shown to be stale.
    pub(super) fn unload(&mut self) {
        self.leave_phase(Phase::Loading, &not_leader());
    }

    /// Fails the share partition's fetches with `error`. A write in flight still completes.
    pub(super) fn drop_with(&mut self, error: ShareError) {
        self.leave_phase(Phase::Dropped(error.clone()), &error);
        self.steps.remove = true;
        self.wake();
    }

    fn leave_phase(&mut self, next: Phase, error: &ShareError) {
        if !self.is_dropped() {
            self.phase = next;
            self.steps.failed.extend(self.unwritten.drain(..).map(|reply| (reply, error.clone())));
        }
    }

    /// Lets the members that waited for the read in flight fetch.
    pub(super) fn end_read(&mut self) {
        self.checking = None;
        self.wake();
    }

    pub(super) fn retry_read(&mut self, now: Instant) {
        self.unchecked.extend(self.checking.take().into_iter().flatten());
        self.back_off(now);
    }

    pub(super) fn back_off(&mut self, now: Instant) {
        self.retry_at = Some(now + RETRY_BACKOFF);
    }

    pub(super) fn on_timer(&mut self, deadline: Instant, now: Instant) {
        self.timer_at.take_if(|timer_at| *timer_at == deadline);
        if let Some(partition) = self.partition() {
            partition.expire_locks(now);
        }
    }

    pub(super) fn next_fetch_offset(&mut self) -> Option<Offset> {
        self.partition()?.next_fetch_offset()
    }

    /// Decides what follows from the current state.
    pub(super) fn next_steps(&mut self, now: Instant) -> Steps {
        self.steps.counts = self.partition().map(SharePartition::take_counts).unwrap_or_default();
        self.retry_at.take_if(|retry_at| *retry_at <= now);
        let idle_at = self.last_used + IDLE_TIMEOUT;
        if (self.is_abandoned || idle_at <= now) && self.partition().is_some_and(|it| it.is_idle())
        {
            self.drop_with(not_leader());
        }
        let needs_read = match self.phase {
            Phase::Loading => true,
            Phase::Active { .. } => self.needs_check() && self.retry_at.is_none(),
            Phase::Dropped(_) => false,
        };
        if needs_read && self.checking.is_none() {
            self.checking = Some(std::mem::take(&mut self.unchecked));
            self.last_read = now;
            self.steps.read = true;
        }
        if let Phase::Active { state_epoch, partition } = &mut self.phase {
            if (self.retry_at.is_none() || !self.unwritten.is_empty())
                && let Some(change) = partition.begin_write()
            {
                let replies = std::mem::take(&mut self.unwritten);
                self.steps.write = Some(Write { state_epoch: *state_epoch, change, replies });
            }
            let deadlines =
                [partition.next_expiry(), self.retry_at, (idle_at > now).then_some(idle_at)];
            let next = deadlines.into_iter().flatten().min();
            self.steps.timer = next.filter(|next| self.timer_at.is_none_or(|set| *next < set));
            self.timer_at = self.steps.timer.or(self.timer_at);
        }
        std::mem::take(&mut self.steps)
    }
}

/// The error that makes a client refresh its metadata and fetch again.
pub(super) fn not_leader() -> ShareError {
    ErrorCode::NotLeaderOrFollower.into()
}
