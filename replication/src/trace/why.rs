//! Reasons for trace events, each with a rule id, an optional KIP and a short description.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! whys {
    ($($name:ident = $rule:literal, $kip:expr, $text:literal;)*) => {
        /// The reason for an event. Serialized by variant name; displayed with its rule id and KIP.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
        pub enum Why {
            $(#[doc = concat!($text, " (", $rule, ")")] $name,)*
        }

        impl Why {
            /// Every reason, in the order of the rules.
            pub const ALL: &'static [Why] = &[$(Why::$name),*];

            /// The rule's id.
            pub fn rule(self) -> &'static str {
                match self { $(Why::$name => $rule,)* }
            }

            /// The KIP that introduced the rule.
            pub fn kip(self) -> Option<u16> {
                match self { $(Why::$name => $kip,)* }
            }

            /// The rule in a few words.
            pub fn text(self) -> &'static str {
                match self { $(Why::$name => $text,)* }
            }
        }
    };
}

whys! {
    TruncateByEpochOnly = "T01", Some(101), "truncation to the high watermark, the old rule that leader epochs replaced";
    FloorOfUnknownEpoch = "T03", Some(279), "the diverging epoch is unknown locally, so truncate to the end of the previous one and fetch again";
    CommonEpochEnd = "T04", Some(279), "both logs contain the epoch, so truncate to the lower end offset";
    LogsDiverge = "T05", Some(320), "the last fetched epoch is unknown locally or ends before the fetch offset";
    NewEpochRestartsFetching = "T07", Some(101), "every new leader epoch restarts the fetcher, even if the leader is unchanged";
    DivergingMovesNothing = "T08", Some(320), "a diverging response does not update watermarks";
    EpochMismatch = "T09", Some(320), "truncation and append require matching leader epochs";
    StaleFetchAnswer = "T10", None, "the fetcher state changed while the request was in flight";
    LeaderNotReady = "T09", Some(320), "the leader has stale metadata or cannot serve the partition yet";
    LeaderOutOfReach = "T09", None, "the leader is unreachable or rejected the whole request";
    BelowLeaderLogStart = "T11", None, "the log ends before the leader's local log start offset or removal offset";
    BeyondLeaderLogEnd = "T11", None, "the local log ends after the leader's log end offset";
    RecoveredFromDisk = "T12", Some(101), "recovered from disk up to the last valid batch";
    LeaderToldUs = "H01", Some(101), "the leader's high watermark, capped at the local log end offset";
    MaximalIsrHasIt = "H03", Some(497), "replicated to the maximal ISR";
    ProposalOutstanding = "H03", Some(497), "an ISR change needs the controller's confirmation";
    ProposalRejected = "H03", Some(497), "the controller rejected the proposal, so the committed ISR is restored";
    AwaitingMetadata = "H03", Some(497), "the controller has newer state, so the maximal ISR stays until the metadata update";
    ProposalUncertain = "H13", Some(497), "the outcome is unknown, so the proposal is retried";
    IsrConfirmed = "H04", Some(497), "the controller confirmed the ISR, so the high watermark is re-evaluated";
    CaughtUpToEpochStart = "H05", Some(320), "the follower reached the high watermark and the epoch start offset";
    UnderMinIsr = "H06", Some(966), "nothing is committed below min.insync.replicas";
    NotEnoughReplicas = "H07", None, "too few in-sync replicas";
    LaggingTooLong = "H09", None, "behind the leader for longer than replica.lag.time.max.ms";
    IneligibleReplica = "H10", Some(841), "a fenced or shutting-down broker cannot join the ISR";
    StaleBrokerEpoch = "H11", Some(903), "the fetch carries a stale broker epoch";
    CheckpointedWatermark = "H12", None, "the checkpointed high watermark, clamped to the log's range";
    OffsetNotAvailableYet = "H02", Some(207), "the latest offset never goes backwards for clients";
    OlderEpochFenced = "E01", Some(320), "the request's leader epoch does not match";
    NotLeading = "E01", Some(320), "only the leader serves this request";
    ReadByIsolation = "F03", Some(98), "reads are bounded by the isolation level";
    OutsideTheLog = "F03", None, "the offset is out of range";
    ReplicaReadsToEnd = "F03", None, "replicas read up to the log end offset";
    AppendedByLeader = "H01", Some(101), "the leader appends and followers fetch";
    FetchedFromLeader = "H01", Some(101), "followers replicate the leader's log";
    AcksSatisfied = "H07", None, "the required acks were reached";
    LeaderChosenByController = "C04", Some(631), "the controller elects the leader";
    EligibleLeader = "C06", Some(966), "the ISR is empty and an eligible leader replica has all committed records";
    LastKnownLeader = "C06", Some(966), "the ISR and ELR are empty and the last known leader is available";
    UncleanElection = "C05", None, "no ISR member is alive and unclean leader election is allowed";
    NoLeaderAvailable = "C04", None, "no replica is eligible for leadership";
    PreferredElection = "C04", None, "the preferred replica is in the ISR again";
    HeartbeatTimeout = "C01", Some(631), "no heartbeat within the session timeout";
    HeartbeatCaughtUp = "C02", Some(631), "the broker's metadata has reached its own registration";
    Registration = "C02", Some(631), "a broker registers on every start";
    ControlledShutdown = "C03", Some(631), "leadership moves before a broker shuts down";
    Reassignment = "C07", Some(455), "partition reassignment";
    LogDirectoryFailed = "C08", Some(112), "the log directory failed";
    MostCompleteLog = "C09", Some(966), "the ISR and ELR are empty and this replica has the highest epoch and log end offset";
    TopicLifecycle = "I01", Some(516), "topics are identified by topic id";
    RecordsDeleted = "I02", Some(107), "records were deleted, and followers adopt the leader's log start offset";
    Retention = "I02", None, "retention deletes the oldest segments";
    QuorumElection = "Q01", Some(595), "a majority of the controllers voted";
    VotersComeAndGo = "Q06", Some(853), "voters are added and removed one at a time";
    FaultInjected = "C01", None, "a fault was injected";
    OperatorRequest = "C04", None, "requested by an operator";
}

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kip() {
            Some(kip) => write!(f, "{} ({}, KIP-{kip})", self.text(), self.rule()),
            None => write!(f, "{} ({})", self.text(), self.rule()),
        }
    }
}
