//! The messages between the components, and their descriptions.

use protocol::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset};
use replication::{
    AlterPartitionResponse, BrokerStatus, EpochEntry, IsrProposal, PartitionRegistration,
};

use crate::shape::{Describe, ShapeBuilder};

/// What one broker uses of the metadata.
pub(crate) struct Metadata {
    pub(crate) partition: PartitionRegistration,
    /// The brokers in the order of their ids. Empty for a follower.
    pub(crate) brokers: Vec<BrokerStatus>,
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

impl Describe for [BrokerStatus] {
    fn describe(&self, shape: &mut ShapeBuilder) {
        shape.value(self.len());
        for (id, BrokerStatus { epoch, fenced, in_controlled_shutdown }) in (1..).zip(self) {
            shape.value((fenced, in_controlled_shutdown));
            shape.broker_epoch(NodeId(id), *epoch);
        }
    }
}

impl Describe for Metadata {
    fn describe(&self, shape: &mut ShapeBuilder) {
        let it = &self.partition;
        shape.value((it.leader, &it.isr, it.leader_recovery_state.wire(), self.must_report_log));
        shape.leader_epoch(it.leader_epoch);
        self.brokers.describe(shape);
        if !self.brokers.is_empty() {
            shape.partition_epoch(it.partition_epoch);
        }
    }
}

impl Describe for Heartbeat {
    fn describe(&self, shape: &mut ShapeBuilder) {
        shape.value((self.is_log_missing, self.log.as_ref().map(|it| (it.high_watermark, it.end))));
        if let Some(log) = &self.log {
            shape.leader_epoch(log.leader_epoch);
            shape.epochs(log.epochs.iter().map(|it| (it.start_offset, it.epoch)));
            shape.leader_epoch(log.last_deleted_epoch.unwrap_or(LeaderEpoch::NONE));
        }
    }
}

impl Describe for Request {
    fn describe(&self, shape: &mut ShapeBuilder) {
        shape.value((self.leader, std::mem::discriminant(&self.query)));
        shape.broker_epoch(self.follower, self.broker_epoch);
        shape.leader_epoch(self.leader_epoch);
        if let Query::Fetch { offset, last_epoch, log_start } = self.query {
            shape.value((offset, log_start));
            shape.leader_epoch(last_epoch);
        }
    }
}

impl Describe for IsrProposal {
    fn describe(&self, shape: &mut ShapeBuilder) {
        shape.value(self.new_isr.len());
        shape.leader_epoch(self.leader_epoch);
        shape.partition_epoch(self.partition_epoch);
        self.new_isr.iter().for_each(|it| shape.broker_epoch(it.replica, it.broker_epoch));
    }
}

impl Describe for AlterPartitionResponse {
    fn describe(&self, shape: &mut ShapeBuilder) {
        match self {
            Self::Error(error) => shape.value(error.code()),
            Self::Success(confirmed) => {
                shape.value(&confirmed.isr);
                shape.leader_epoch(confirmed.leader_epoch);
                shape.partition_epoch(confirmed.partition_epoch);
            }
        }
    }
}
