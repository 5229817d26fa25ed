//! The leader's state for one follower, and the rule for when it was last caught up (H09).
//!
//! [`ReplicaState::on_fetch`] returns a new value instead of mutating, so the state checked for ISR
//! eligibility is exactly the state proposed to the controller (H11).

use std::time::Duration;

use protocol::{BrokerEpoch, Offset};

use crate::log_offset::LogOffsetMetadata;
use crate::time::Instant;

/// The leader's view of a follower. Copy it to take a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaState {
    /// The follower's log end: the offset it fetched last. Unknown until it has fetched.
    pub log_end: LogOffsetMetadata,
    /// The follower's log start; [`Offset::NONE`] until it has fetched.
    pub log_start_offset: Offset,
    /// The leader's log end when the follower last fetched, before that read.
    pub last_fetch_leader_log_end: Offset,
    /// When the follower last fetched; `None` before it has.
    pub last_fetch_time: Option<Instant>,
    /// The last time the follower is known to have been caught up, or `None` for never. Zero cannot
    /// stand for never, because it is recent on a node that has just started.
    pub last_caught_up_time: Option<Instant>,
    /// The broker epoch of the last fetch; `None` before it has fetched (KIP-903).
    pub broker_epoch: Option<BrokerEpoch>,
}

/// The parts of a follower's fetch that update its [`ReplicaState`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FollowerFetch {
    /// The fetch offset and its position in the leader's log. The follower has all records below
    /// it.
    pub fetch_offset: LogOffsetMetadata,
    /// The follower's log start offset, from the request.
    pub log_start_offset: Offset,
    /// The leader's log end *before* the records for this fetch were read.
    pub leader_log_end: Offset,
    /// The sender's broker epoch; [`BrokerEpoch::NONE`] from versions that carry none.
    pub broker_epoch: BrokerEpoch,
    /// When the fetch was read.
    pub at: Instant,
}

impl ReplicaState {
    /// A follower that has not fetched yet, and is not known to have ever been caught up.
    pub const UNKNOWN: ReplicaState = ReplicaState {
        log_end: LogOffsetMetadata::UNKNOWN,
        log_start_offset: Offset::NONE,
        last_fetch_leader_log_end: Offset::NONE,
        last_fetch_time: None,
        last_caught_up_time: None,
        broker_epoch: None,
    };

    /// Returns the state after `fetch` (H09). A follower that reaches the leader's current log end
    /// is caught up as of this fetch. One that reaches the log end as of its previous fetch was
    /// caught up at that time. The caught-up time never decreases.
    #[must_use]
    pub fn on_fetch(&self, fetch: &FollowerFetch) -> ReplicaState {
        let offset = fetch.fetch_offset.offset;
        let caught_up = if offset >= fetch.leader_log_end {
            Some(fetch.at)
        } else if self.last_fetch_time.is_some() && offset >= self.last_fetch_leader_log_end {
            self.last_fetch_time
        } else {
            None
        };
        ReplicaState {
            log_end: fetch.fetch_offset,
            log_start_offset: fetch.log_start_offset,
            last_fetch_leader_log_end: fetch.leader_log_end.max(self.last_fetch_leader_log_end),
            last_fetch_time: Some(fetch.at),
            last_caught_up_time: self.last_caught_up_time.max(caught_up),
            broker_epoch: Some(fetch.broker_epoch),
        }
    }

    /// Returns the state at the start of a leader epoch (H09). ISR members count as caught up at
    /// `now`, and other replicas as never, so that they do not delay the high watermark. The
    /// follower's offsets are cleared if `is_new_leader`, and kept otherwise.
    #[must_use]
    pub fn reset(
        &self,
        now: Instant,
        leader_log_end: Offset,
        is_new_leader: bool,
        is_in_isr: bool,
    ) -> ReplicaState {
        let caught_up = is_in_isr.then_some(now);
        if is_new_leader {
            return ReplicaState { last_caught_up_time: caught_up, ..ReplicaState::UNKNOWN };
        }
        ReplicaState {
            last_fetch_leader_log_end: leader_log_end,
            last_fetch_time: caught_up,
            last_caught_up_time: caught_up,
            ..*self
        }
    }

    /// Whether the follower is at the leader's log end, or was caught up within `lag_time_max`.
    pub fn is_caught_up(
        &self,
        leader_log_end: Offset,
        now: Instant,
        lag_time_max: Duration,
    ) -> bool {
        self.log_end.offset == leader_log_end
            || self.last_caught_up_time.is_some_and(|at| now.since(at) <= lag_time_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant(Duration::from_secs(seconds))
    }

    fn fetch(offset: i64, leader_log_end: i64, seconds: u64) -> FollowerFetch {
        FollowerFetch {
            fetch_offset: Offset(offset).into(),
            log_start_offset: Offset(0),
            leader_log_end: Offset(leader_log_end),
            broker_epoch: BrokerEpoch(1),
            at: at(seconds),
        }
    }

    #[test]
    fn h09_a_follower_one_batch_behind_was_caught_up_at_its_previous_fetch() {
        let first = ReplicaState::UNKNOWN.on_fetch(&fetch(0, 10, 1));
        assert_eq!(first.last_caught_up_time, None);
        let second = first.on_fetch(&fetch(10, 20, 2));
        assert_eq!(second.last_caught_up_time, Some(at(1)));
        let third = second.on_fetch(&fetch(20, 20, 3));
        assert_eq!(third.last_caught_up_time, Some(at(3)));
    }

    #[test]
    fn h09_a_first_fetch_cannot_be_caught_up_at_an_earlier_one() {
        let state = ReplicaState::UNKNOWN.on_fetch(&fetch(0, 10, 5));
        assert_eq!(state.last_caught_up_time, None);
        assert!(!state.is_caught_up(Offset(10), at(5), Duration::from_secs(30)));
    }

    #[test]
    fn h09_never_caught_up_is_not_caught_up_at_time_zero() {
        let reset = ReplicaState::UNKNOWN.reset(at(5), Offset(10), true, false);
        assert!(!reset.is_caught_up(Offset(10), at(5), Duration::from_secs(30)));
        let member = ReplicaState::UNKNOWN.reset(at(5), Offset(10), true, true);
        assert!(member.is_caught_up(Offset(10), at(35), Duration::from_secs(30)));
        assert!(!member.is_caught_up(Offset(10), at(36), Duration::from_secs(30)));
    }

    #[test]
    fn a_re_elected_leader_keeps_follower_state() {
        let known = ReplicaState::UNKNOWN.on_fetch(&fetch(8, 10, 1));
        let reset = known.reset(at(9), Offset(12), false, true);
        assert_eq!(reset.log_end, known.log_end);
        assert_eq!(reset.broker_epoch, Some(BrokerEpoch(1)));
        assert_eq!(reset.last_fetch_leader_log_end, Offset(12));
        let forgotten = known.reset(at(9), Offset(12), true, true);
        assert_eq!(forgotten.log_end, LogOffsetMetadata::UNKNOWN);
        assert_eq!(forgotten.broker_epoch, None);
    }
}
