//! The fault patterns of which a random run has a subset. The manual calls them behaviors.

use std::fmt;

use crate::Category;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Pattern {
    Request(RequestPattern),
    Cluster(ClusterPattern),
    FetchLimit,
    IrregularLog,
}

/// What a client fault does by itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum RequestPattern {
    ApiLatency,
    BrokerLatency,
    Throttle,
    RetriableError,
    FatalError,
    LostResponse,
    ClosedConnection,
    Hang,
    StaleMetadata,
    IncompleteMetadata,
}

/// What happens to the cluster or the program at a request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum ClusterPattern {
    BrokerStop,
    BrokerCrash,
    DeposedLeader,
    Outage,
    LeaderMove,
    CoordinatorMove,
    ExpiredMember,
    ExpiredTransaction,
    Scaling,
    Sigterm,
    Crash,
}

use {ClusterPattern::*, Pattern::*, RequestPattern::*};

/// Each pattern with its name, and the family that an aimed fault like it has.
const PATTERNS: [(Pattern, &str, Category); 23] = [
    (Request(ApiLatency), "slow APIs", Category::Connection),
    (Request(BrokerLatency), "slow brokers", Category::Connection),
    (Request(Throttle), "throttles", Category::Connection),
    (Request(RetriableError), "retriable errors", Category::RetriableError),
    (Request(FatalError), "other errors", Category::FatalError),
    (Request(LostResponse), "lost responses", Category::Connection),
    (Request(ClosedConnection), "closed connections", Category::Connection),
    (Request(Hang), "hanging requests", Category::Connection),
    (Request(StaleMetadata), "stale metadata", Category::Leader),
    (Request(IncompleteMetadata), "incomplete metadata", Category::Leader),
    (Cluster(BrokerStop), "stopped brokers", Category::Coordinator),
    (Cluster(BrokerCrash), "crashed brokers", Category::Coordinator),
    (Cluster(DeposedLeader), "deposed leaders", Category::Leader),
    (Cluster(Outage), "outages", Category::Outage),
    (Cluster(LeaderMove), "moved leaders", Category::Leader),
    (Cluster(CoordinatorMove), "moved coordinators", Category::Coordinator),
    (Cluster(ExpiredMember), "expired members", Category::Rebalance),
    (Cluster(ExpiredTransaction), "expired transactions", Category::TransactionTimeout),
    (Cluster(Scaling), "second instances", Category::Scaling),
    (Cluster(Sigterm), "SIGTERM", Category::Deployment),
    (Cluster(Crash), "program crashes", Category::Crash),
    (FetchLimit, "small fetches", Category::IrregularInput),
    (IrregularLog, "irregular logs", Category::IrregularInput),
];

impl Pattern {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        PATTERNS.into_iter().map(|(pattern, ..)| pattern)
    }

    fn row(self) -> (Self, &'static str, Category) {
        PATTERNS.into_iter().find(|(pattern, ..)| *pattern == self).expect("each has a row")
    }

    /// How much likelier than the others it is enabled, and chosen.
    pub(super) fn weight(self) -> f64 {
        match self {
            // Each error takes another path through a client.
            Request(RetriableError) => 4.0,
            // These two make a client rebuild most of its state, and are over in a moment.
            Cluster(ExpiredMember | LeaderMove) => 3.0,
            // These end most programs, whose restart hides the rest.
            Request(FatalError) => 0.33,
            _ => 1.0,
        }
    }

    pub(super) fn can_be_brief(self) -> bool {
        !matches!(
            self,
            Request(BrokerLatency | FatalError | Hang | StaleMetadata)
                | Cluster(BrokerStop | BrokerCrash | DeposedLeader | Outage | Sigterm)
        )
    }

    pub(super) fn category(self) -> Category {
        self.row().2
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.row().1)
    }
}
