//! The messages between the components, and their descriptions.

use protocol::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset};
use replication::isr::{ConfirmedPartition, ProposedMember};
use replication::{
    AlterPartitionResponse, BrokerStatus, Deletions, EpochEntry, IsrProposal, PartitionRegistration,
};

use crate::shape::{Describe, ShapeBuilder};

/// What one broker uses of the metadata.
pub(crate) struct Metadata {
    pub(crate) partition: PartitionRegistration,
    /// The brokers in the order of their ids, if they are registered replicas. Empty for a follower.
    pub(crate) brokers: Vec<Option<BrokerStatus>>,
    /// `min.insync.replicas`; 0 for a follower.
    pub(crate) min_isr: u8,
    /// Whether the batch has raised a leader's epoch by more than one.
    pub(crate) skips_epoch: bool,
    pub(crate) must_report_log: bool,
}

/// What a broker's heartbeats report about its log (C09).
#[derive(Clone, Default)]
pub(crate) struct Heartbeat {
    pub(crate) log: Option<ReportedLog>,
    pub(crate) is_log_missing: bool,
}

/// The arguments of a `LogReport`.
#[derive(Clone)]
pub(crate) struct ReportedLog {
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) epochs: Vec<EpochEntry>,
    pub(crate) high_watermark: Offset,
    pub(crate) end: Offset,
    pub(crate) last_deleted_epoch: Option<LeaderEpoch>,
}

/// A follower's request to its leader.
pub(crate) struct Request {
    pub(crate) follower: NodeId,
    pub(crate) broker_epoch: BrokerEpoch,
    pub(crate) leader: NodeId,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) query: Query,
}

#[derive(Clone, Copy)]
pub(crate) enum Query {
    Fetch { offset: Offset, last_epoch: LeaderEpoch, log_start: Offset },
    Latest,
    Earliest,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Response {
    Fetch {
        diverging: Option<(LeaderEpoch, Offset)>,
        record_epoch: Option<LeaderEpoch>,
        high_watermark: Offset,
        log_start: Offset,
    },
    Offset(Offset),
    Error(ErrorCode),
}

impl Describe for [Option<BrokerStatus>] {
    fn describe(&self, shape: &mut ShapeBuilder) {
        shape.value(self.len());
        for (id, status) in (1..).zip(self) {
            shape.value(status.is_some());
            let Some(BrokerStatus { epoch, fenced, in_controlled_shutdown }) = *status else {
                continue;
            };
            shape.value((fenced, in_controlled_shutdown));
            shape.broker_epoch(NodeId(id), epoch);
        }
    }
}

impl Describe for Metadata {
    fn describe(&self, shape: &mut ShapeBuilder) {
        let Self { partition, brokers, min_isr, skips_epoch, must_report_log } = self;
        let PartitionRegistration {
            leader,
            leader_epoch,
            partition_epoch,
            replicas,
            adding_replicas: _, // Only a metric uses them.
            isr,
            leader_recovery_state,
            deletions,
        } = partition;
        shape.optional(deletions.as_ref());
        shape.value((leader, replicas, isr, leader_recovery_state.wire()));
        shape.value((min_isr, skips_epoch, must_report_log));
        shape.leader_epoch(*leader_epoch);
        brokers.describe(shape);
        if !brokers.is_empty() {
            shape.partition_epoch(*partition_epoch);
        }
    }
}

impl Describe for Deletions {
    fn describe(&self, shape: &mut ShapeBuilder) {
        // The partition is new, so its deletions have always been recorded.
        let Self { below, since: _ } = self;
        shape.value(below);
    }
}

impl Describe for Heartbeat {
    fn describe(&self, shape: &mut ShapeBuilder) {
        let Self { log, is_log_missing } = self;
        shape.value((is_log_missing, log.is_some()));
        if let Some(ReportedLog { leader_epoch, epochs, high_watermark, end, last_deleted_epoch }) =
            log
        {
            shape.value((high_watermark, end));
            shape.leader_epoch(*leader_epoch);
            shape.epochs(
                epochs.iter().map(|&EpochEntry { epoch, start_offset }| (start_offset, epoch)),
            );
            shape.leader_epoch(last_deleted_epoch.unwrap_or(LeaderEpoch::NONE));
        }
    }
}

impl Describe for Request {
    fn describe(&self, shape: &mut ShapeBuilder) {
        let Self { follower, broker_epoch, leader, leader_epoch, query } = *self;
        shape.value((leader, std::mem::discriminant(&query)));
        shape.broker_epoch(follower, broker_epoch);
        shape.leader_epoch(leader_epoch);
        match query {
            Query::Fetch { offset, last_epoch, log_start } => {
                shape.value((offset, log_start));
                shape.leader_epoch(last_epoch);
            }
            Query::Latest | Query::Earliest => {}
        }
    }
}

impl Describe for IsrProposal {
    fn describe(&self, shape: &mut ShapeBuilder) {
        let Self { leader_epoch, partition_epoch, new_isr, leader_recovery_state, delete_below } =
            self;
        shape.value((new_isr.len(), leader_recovery_state.wire(), delete_below));
        shape.leader_epoch(*leader_epoch);
        shape.partition_epoch(*partition_epoch);
        // The log end offsets are not sent.
        for &ProposedMember { replica, broker_epoch, log_end_offset: _ } in new_isr {
            shape.broker_epoch(replica, broker_epoch);
        }
    }
}

impl Describe for AlterPartitionResponse {
    fn describe(&self, shape: &mut ShapeBuilder) {
        match self {
            Self::Error(error) => shape.value(error.code()),
            Self::Success(confirmed) => {
                let ConfirmedPartition {
                    leader,
                    leader_epoch,
                    partition_epoch,
                    isr,
                    leader_recovery_state,
                } = confirmed;
                shape.value((leader, isr, leader_recovery_state.wire()));
                shape.leader_epoch(*leader_epoch);
                shape.partition_epoch(*partition_epoch);
            }
        }
    }
}
