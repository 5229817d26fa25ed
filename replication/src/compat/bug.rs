//! The released list of bugs, which cannot grow because it is exhaustive.

use crate::bugs::{Description, HistoricalBug, enable};

macro_rules! released {
    ($($name:ident => $successor:ident,)*) => {
        /// The first 19 variants of [`HistoricalBug`].
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        #[repr(u8)]
        pub enum Bug {
            $(#[doc = concat!("See [`HistoricalBug::", stringify!($successor), "`].")] $name,)*
        }

        impl Bug {
            /// Every variant, in declaration order.
            pub const ALL: [Bug; 19] = [$(Bug::$name),*];

            const fn successor(self) -> HistoricalBug {
                match self { $(Bug::$name => HistoricalBug::$successor,)* }
            }
        }
    };
}

released! {
    TruncateToHighWatermark => TruncateToHighWatermark,
    OneStepEpochLookup => OneStepEpochLookup,
    NoEpochFencing => NoEpochFencing,
    WatermarkFromProposedIsr => WatermarkFromProposedIsr,
    WatermarkFromCommittedIsr => WatermarkFromCommittedIsr,
    StaleBrokerEpochJoins => StaleBrokerEpochJoins,
    JoinsBelowEpochStart => JoinsBelowEpochStart,
    WatermarkUnderMinIsr => WatermarkUnderMinIsr,
    WatermarkFromDivergingAnswer => WatermarkFromDivergingResponse,
    LatestOffsetGoesBack => LatestOffsetGoesBack,
    AckedByAppendAlone => AckedByAppendAlone,
    UncleanLeaderUnasked => UncleanElectionWhenDisabled,
    EpochsOutliveTruncation => EpochsOutliveTruncation,
    SameLeaderNotFollowedAnew => FollowerIgnoresEpochBump,
    FencedReplicaJoins => FencedReplicaJoins,
    WatermarkWaitsForNextFetch => WatermarkWaitsForNextFetch,
    UncleanReplicaStaysEligible => UncleanReplicaStaysEligible,
    TransactionBegunUnasked => UnverifiedTransaction,
    StableBeforeMarkerIsCommitted => StableBeforeMarkerIsCommitted,
}

impl Bug {
    /// See [`HistoricalBug::name`].
    pub const fn name(self) -> &'static str {
        self.successor().name()
    }

    /// See [`HistoricalBug::description`].
    pub const fn description(self) -> Description {
        self.successor().description()
    }

    /// The variant for `bug`, if there is one.
    pub fn of(bug: HistoricalBug) -> Option<Bug> {
        Bug::ALL.into_iter().find(|released| released.successor() == bug)
    }
}

impl From<Bug> for HistoricalBug {
    fn from(bug: Bug) -> Self {
        bug.successor()
    }
}

/// See [`enable`].
pub fn select(bugs: &[Bug]) {
    enable(&bugs.iter().copied().map(Bug::successor).collect::<Vec<_>>());
}

/// See [`crate::bugs::activate`].
#[cfg(feature = "historical-bugs")]
pub fn set(bugs: &[Bug]) {
    crate::bugs::activate(&bugs.iter().copied().map(Bug::successor).collect::<Vec<_>>());
}
