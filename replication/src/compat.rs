//! Released paths, kept as aliases of and adapters over the current API. No rule is implemented here.

use protocol::types::{Offset, ProducerEpoch, ProducerId};

use crate::fetch_session::{CachedState, FetchContext, PartitionResult};
use crate::producer_state::{ProducerStateEntry, ProducerStateError, ProducerStateManager};
use crate::purgatory::StandingWatch;
use crate::quota::{Measured, QuotaWindow, Rate};
use crate::{Instant, LogOffsetMetadata, PartitionState};

mod bug;
pub(crate) mod delayed_fetch;

pub(crate) mod bugs {
    #[cfg(feature = "historical-bugs")]
    pub use super::bug::set;
    pub use super::bug::{Bug, select};

    #[cfg(feature = "historical-bugs")]
    pub use crate::bugs::is_active as is_on;

    /// Without the feature, a caller outside the simulator cannot enable a bug.
    #[cfg(not(feature = "historical-bugs"))]
    pub const fn is_on(_: crate::bugs::Bug) -> bool {
        false
    }

    // Tests enable the feature, so only a default build can check that the function is `const`.
    #[cfg(not(feature = "historical-bugs"))]
    const _: () = assert!(!crate::bugs::is_on(crate::bugs::Bug::NoEpochFencing));
}

pub(crate) mod partition {
    pub use crate::partition::BrokerMetadata as BrokerDirectory;
}

pub(crate) mod purgatory {
    pub use crate::purgatory::CachedState as Kept;
}

pub(crate) mod sequence {
    pub use crate::producer_state::sequence::decrement as go_back;
}

#[doc(hidden)]
pub(crate) mod producer_state {
    use protocol::Offset;

    pub fn last_stable_offset(
        first_unstable_offset: Option<Offset>,
        high_watermark: Offset,
        log_start_offset: Offset,
    ) -> Offset {
        let unstable = first_unstable_offset.map(Into::into);
        crate::high_watermark::last_stable_offset(unstable, high_watermark.into(), log_start_offset)
            .offset
    }
}

#[doc(hidden)]
pub(crate) mod truncation {
    use std::convert::Infallible;

    use protocol::Offset;

    pub use crate::truncation::{
        FetchOutcome as FetchAnswer, FetchResponseStep as FetchAnswerStep,
        is_response_current as is_answer_current,
    };
    use crate::truncation::{
        FetchPoint, FollowerLog, OutOfRangeRecovery, decide_truncation, on_fetch_response,
    };

    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum OutOfRangeStep {
        AskLatest,
        AskEarliest,
        TruncateTo(Offset),
        StartAt(Offset),
        FetchFrom(Offset),
    }

    impl OutOfRangeStep {
        pub const FIRST: Self = Self::of(OutOfRangeRecovery::FIRST);

        pub fn on_leader_latest(leader_log_end: Offset, log_end: Offset) -> Self {
            Self::of(OutOfRangeRecovery::on_leader_latest(leader_log_end, log_end))
        }

        pub fn on_leader_earliest(leader_log_start: Offset, log_end: Offset) -> Self {
            Self::of(OutOfRangeRecovery::on_leader_earliest(leader_log_start, log_end))
        }

        const fn of(step: OutOfRangeRecovery) -> Self {
            match step {
                OutOfRangeRecovery::QueryLatest => Self::AskLatest,
                OutOfRangeRecovery::QueryEarliest => Self::AskEarliest,
                OutOfRangeRecovery::TruncateTo(offset) => Self::TruncateTo(offset),
                OutOfRangeRecovery::StartAt(offset) => Self::StartAt(offset),
                OutOfRangeRecovery::FetchFrom(offset) => Self::FetchFrom(offset),
            }
        }
    }

    pub fn on_fetch_answer(
        requested: FetchPoint,
        current: Option<FetchPoint>,
        answer: &FetchAnswer,
        log: &FollowerLog<'_>,
    ) -> FetchAnswerStep {
        let truncation = |diverging| Ok::<_, Infallible>(decide_truncation(diverging, log));
        let Ok(step) = on_fetch_response(requested, current, answer, truncation);
        step
    }
}

#[doc(hidden)]
pub(crate) mod delayed_produce {
    use protocol::{ErrorCode, Offset};

    use crate::delayed_produce::{Settlement, ack_status};

    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum ProducePartitionNow {
        Unavailable { error_code: i16 },
        NotLeader,
        Leader { high_watermark: Offset, maximal_isr: usize, min_insync_replicas: usize },
    }

    pub fn settle(required_offset: Offset, now: &ProducePartitionNow) -> Settlement {
        match *now {
            ProducePartitionNow::Unavailable { error_code } => Settlement::Settled(error_code),
            ProducePartitionNow::NotLeader => {
                Settlement::Settled(ErrorCode::NotLeaderOrFollower.code())
            }
            ProducePartitionNow::Leader { high_watermark, maximal_isr, min_insync_replicas } => {
                ack_status(required_offset, high_watermark, maximal_isr, min_insync_replicas).into()
            }
        }
    }

    #[derive(Clone, Debug)]
    pub struct SettlementTable<K> {
        rows: Vec<(K, Offset, Settlement)>,
    }

    impl<K: PartialEq> Default for SettlementTable<K> {
        fn default() -> Self {
            Self { rows: Vec::new() }
        }
    }

    impl<K: PartialEq> SettlementTable<K> {
        pub fn new() -> Self {
            Self::default()
        }

        pub fn push_pending(&mut self, key: K, required_offset: Offset) {
            self.rows.push((key, required_offset, Settlement::Pending));
        }

        pub fn push_settled(&mut self, key: K, error_code: i16) {
            self.rows.push((key, Offset::NONE, Settlement::Settled(error_code)));
        }

        pub fn is_settled(&self) -> bool {
            self.pending().next().is_none()
        }

        pub fn pending(&self) -> impl Iterator<Item = &K> {
            self.rows.iter().filter(|(.., state)| !state.is_settled()).map(|(key, ..)| key)
        }

        pub fn advance(
            &mut self,
            only: Option<&K>,
            mut check: impl FnMut(&K, Offset) -> Settlement,
        ) -> bool {
            for (key, required_offset, state) in &mut self.rows {
                if only.is_none_or(|only| only == key) {
                    state.advance(|| check(key, *required_offset));
                }
            }
            self.is_settled()
        }

        pub fn into_errors(self) -> impl Iterator<Item = (K, i16)> {
            self.rows.into_iter().map(|(key, _, state)| match state {
                // Codes that `ErrorCode` does not know pass through unchanged.
                Settlement::Settled(code) => (key, code),
                Settlement::Pending => (key, state.error().code()),
            })
        }
    }
}

#[doc(hidden)]
impl ProducerStateManager {
    pub fn truncate_and_reload(
        &mut self,
        log_start_offset: Offset,
        log_end_offset: Offset,
        snapshot: Option<(Offset, Vec<ProducerStateEntry>)>,
        wall_clock_ms: i64,
    ) -> Offset {
        if self.retain_if_current(log_start_offset, log_end_offset) {
            return log_end_offset;
        }
        self.reload(log_start_offset, snapshot, wall_clock_ms)
    }

    pub fn snapshot_due(&self) -> Option<Offset> {
        Some(self.map_end_offset()).filter(|end| *end > self.last_snapshot_offset)
    }

    pub fn check_raised_marker(
        &self,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
    ) -> Result<(), ProducerStateError> {
        self.check_epoch_bump_marker(producer_id, producer_epoch)
    }
}

#[doc(hidden)]
impl PartitionState {
    pub fn place_high_watermark(&mut self, position: LogOffsetMetadata) {
        self.set_high_watermark_position(position);
    }
}

#[doc(hidden)]
impl FetchContext {
    pub fn take_keepsake(&self) -> Option<CachedState> {
        self.take_cached_state()
    }

    pub fn keep(&self, state: CachedState) {
        self.cache_state(state);
    }

    pub fn would_tell<R: PartitionResult>(&self, results: &[R]) -> bool {
        self.includes_any(results)
    }

    pub fn tells<R: PartitionResult>(&self, result: &R) -> bool {
        self.includes(result)
    }
}

#[doc(hidden)]
impl<O> StandingWatch<O> {
    pub fn keep(&self, state: CachedState) {
        self.cache_state(state);
    }

    pub fn take_kept(&self) -> Option<CachedState> {
        self.take_cached_state()
    }
}

#[doc(hidden)]
impl QuotaWindow {
    pub fn most_at_once(&self, quota: f64) -> f64 {
        self.max_burst(quota)
    }
}

#[doc(hidden)]
impl Rate {
    pub fn measure_begun(&mut self, window: &QuotaWindow, now: Instant) -> Measured {
        self.measure_since_start(window, now)
    }

    pub fn is_over(&self, window: &QuotaWindow, now: Instant) -> bool {
        self.is_expired(window, now)
    }
}
