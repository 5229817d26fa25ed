//! Runs the production fetcher on a replica. It has no fetch session, and a record is its epoch.

use std::cell::RefCell;
use std::time::Duration;

use broker::core::replica_manager::special;
use fetcher::{
    FetcherConfig, FetcherCore, FetcherRequest, FetcherResponse, FollowAssignment, LeaderData,
    PartitionFailure, ReplicaAccess, ReplicaError, ReplicaLog,
};
use protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use protocol::messages::{FetchResponse, ListOffsetsResponse};
use protocol::{LeaderEpoch, NodeId, Offset, Records, TopicIdPartition, Uuid};
use replication::EpochEndOffset;
use replication::internal::follows;
use replication::trace::{Event, Why};
use replication::truncation::{FollowerLog, Truncation, decide_truncation};

use super::Replica;
use crate::cluster::{Model, NOW};
use crate::log::Operation;
use crate::messages::{Query, Request, Response};
use crate::settings::TOPIC;

const TOPIC_ID: Uuid = Uuid([1; 16]);
const LONGEST_BACKOFF: Duration = Duration::from_secs(60);

impl Response {
    fn to_message(self, query: Query) -> FetcherResponse {
        let (mut data, mut found) =
            (PartitionData::default(), ListOffsetsPartitionResponse::default());
        match self {
            Self::Error(error) => {
                (data.error_code, found.error_code) = (error.code(), error.code())
            }
            Self::Offset(offset) => found.offset = offset.get(),
            Self::Fetch { diverging, record_epoch, high_watermark, log_start } => {
                (data.high_watermark, data.log_start_offset) =
                    (high_watermark.get(), log_start.get());
                data.records = record_epoch.map(|it| Records::Bytes(vec![it.get() as u8].into()));
                if let Some((epoch, end)) = diverging {
                    (data.diverging_epoch.epoch, data.diverging_epoch.end_offset) =
                        (epoch.get(), end.get());
                }
            }
        }
        if let Query::Fetch { .. } = query {
            let topic = FetchableTopicResponse {
                topic_id: TOPIC_ID,
                partitions: vec![data],
                ..Default::default()
            };
            return FetcherResponse::Fetch(FetchResponse {
                responses: vec![topic],
                ..Default::default()
            });
        }
        let topic = ListOffsetsTopicResponse {
            name: TOPIC.into(),
            partitions: vec![found],
            ..Default::default()
        };
        FetcherResponse::ListOffsets(ListOffsetsResponse {
            topics: vec![topic],
            ..Default::default()
        })
    }
}

impl Replica {
    /// Stops the fetcher, and starts another if the replica follows a leader.
    pub(super) fn restart_fetcher(&mut self, model: &Model) {
        (self.fetcher, self.request) = (None, None);
        let (id, leader) = (self.state.node(), self.state.leader());
        if leader == id || leader == NodeId::NONE {
            return;
        }
        let partition = TopicIdPartition {
            topic_id: TOPIC_ID,
            topic_partition: self.state.topic_partition().clone(),
        };
        let assignment = FollowAssignment { partition, leader_epoch: self.state.leader_epoch() };
        self.fetcher = Some(Box::new(FetcherCore::new(leader, 0, FetcherConfig::new(id))));
        self.run_fetcher(model, |core, access| {
            core.add_partitions(access, [assignment], NOW.monotonic)
        });
    }

    pub(super) fn on_response(&mut self, model: &Model, response: Option<Response>) {
        let query = self.request.expect("a response follows its request").query;
        self.run_fetcher(model, |core, access| match response {
            Some(response) => core.on_response(access, response.to_message(query), NOW.monotonic),
            None => core.on_request_failed(access, NOW.monotonic),
        });
    }

    /// Runs `work`, and lets the fetcher send its next request.
    fn run_fetcher(&mut self, model: &Model, work: impl FnOnce(&mut FetcherCore, &Access<'_>)) {
        let Some(mut core) = self.fetcher.take() else { return };
        let (follower, broker_epoch) = (self.state.node(), self.brokers.incarnation);
        let access = Access { model, replica: RefCell::new(self) };
        work(&mut core, &access);
        let request = core.poll(&access, broker_epoch, NOW.monotonic + LONGEST_BACKOFF);
        self.request = request.map(|request| {
            let (leader_epoch, query) = match request {
                FetcherRequest::Fetch(fetch) => {
                    let it = &fetch.topics[0].partitions[0];
                    let (offset, log_start) =
                        (Offset(it.fetch_offset), Offset(it.log_start_offset));
                    let last_epoch = LeaderEpoch(it.last_fetched_epoch);
                    (it.current_leader_epoch, Query::Fetch { offset, last_epoch, log_start })
                }
                FetcherRequest::ListOffsets(list) => {
                    let it = &list.topics[0].partitions[0];
                    let is_latest = it.timestamp == special::LATEST;
                    (
                        it.current_leader_epoch,
                        if is_latest { Query::Latest } else { Query::Earliest },
                    )
                }
            };
            let (leader, leader_epoch) = (core.leader(), LeaderEpoch(leader_epoch));
            model.requests.share(Request { follower, broker_epoch, leader, leader_epoch, query })
        });
        self.fetcher = Some(core);
    }
}

struct Access<'a> {
    model: &'a Model,
    replica: RefCell<&'a mut Replica>,
}

impl Access<'_> {
    fn truncate(&self, epoch: LeaderEpoch, operation: Operation) -> Result<(), ReplicaError> {
        let mut replica = self.replica.borrow_mut();
        if !follows(&replica.state, epoch) {
            return Err(ReplicaError::NotFollower);
        }
        replica.change_log(self.model, operation);
        let facts = replica.log.facts();
        let effects = replica.state.on_truncated(&facts, Why::CommonEpochEnd);
        replica.apply_effects(self.model, effects);
        Ok(())
    }
}

impl ReplicaAccess for Access<'_> {
    fn log(&self, _: &TopicIdPartition) -> Result<ReplicaLog, ReplicaError> {
        let replica = self.replica.borrow();
        Ok(ReplicaLog {
            log_start_offset: replica.log.contents.start,
            log_end_offset: replica.log.contents.end,
            high_watermark: replica.high_watermark(),
            latest_epoch: replica.log.contents.epochs.latest_epoch(),
        })
    }

    fn decide_truncation(
        &self,
        _: &TopicIdPartition,
        diverging: EpochEndOffset,
    ) -> Result<Truncation, ReplicaError> {
        let replica = self.replica.borrow();
        let (log, high_watermark) = (&replica.log.contents, replica.high_watermark());
        Ok(decide_truncation(
            diverging,
            &FollowerLog { epochs: &log.epochs, log_end: log.end, high_watermark },
        ))
    }

    fn truncate_to(
        &self,
        _: &TopicIdPartition,
        epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<(), ReplicaError> {
        self.truncate(epoch, Operation::Truncate(offset))
    }

    fn truncate_fully_and_start_at(
        &self,
        _: &TopicIdPartition,
        epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<(), ReplicaError> {
        self.truncate(epoch, Operation::Reset(offset))
    }

    fn append_from_leader(
        &self,
        partition: &TopicIdPartition,
        data: LeaderData,
    ) -> Result<ReplicaLog, ReplicaError> {
        let mut replica = self.replica.borrow_mut();
        if !follows(&replica.state, data.leader_epoch) {
            return Err(ReplicaError::NotFollower);
        }
        if let Records::Bytes(bytes) = &data.records
            && let Some(epoch) = bytes.first()
        {
            replica.change_log(
                self.model,
                Operation::Copy(LeaderEpoch((*epoch).into()), data.leader_epoch),
            );
        }
        let facts = replica.log.facts();
        let effects = replica.state.on_fetch_response(
            data.leader_epoch,
            data.high_watermark,
            data.log_start_offset,
            &facts,
        );
        replica.apply_effects(self.model, effects.unwrap_or_default());
        drop(replica);
        self.log(partition)
    }

    fn trace(&self, _: Event) {}

    fn on_partition_failed(&self, _: &TopicIdPartition, _: &PartitionFailure) {}
}
