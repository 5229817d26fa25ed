//! A share consumer's session with one broker, and what it does with the records from there.
//!
//! Acknowledgements in flight are lost with their session, and a ShareAcknowledge is repeated after a
//! retriable error, as in Kafka's Java client. Records that it still has are acknowledged to the
//! broker that sent them, however late that is.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
    share_acknowledge_request, share_fetch_request, share_fetch_response,
};
use protocol::records::{Batches, ReadBuffer};
use protocol::{ErrorCode, LeaderEpoch, NodeId, RequestBody, ResponseBody};
use replication::time::Instant;
use testkit_checker::invariants::AcknowledgeType;

use super::{Due, PartitionKey, RETRY_BACKOFF, ShareConsumerConfig};
use crate::clients::{Effect, REQUEST_TIMEOUT};
use crate::random::SimRandom;

const VERSION: i16 = 2;
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
const MAX_BYTES: usize = 1 << 20;

/// The type for each offset of each partition.
type Acknowledgements = BTreeMap<PartitionKey, BTreeMap<i64, AcknowledgeType>>;
/// A partition that the broker does not serve, with the leader and epoch that it named, if any.
type LeaderHint = (PartitionKey, NodeId, LeaderEpoch);

/// The part of a consumer that its sessions share.
#[derive(Debug)]
pub(super) struct Application {
    pub(super) member_id: String,
    pub(super) config: ShareConsumerConfig,
    pub(super) random: SimRandom,
    pub(super) last_error: ErrorCode,
}

impl Application {
    fn chooses(&mut self, one_in: u64) -> bool {
        one_in > 0 && self.random.one_in(one_in)
    }

    fn decide(&mut self, may_renew: bool) -> AcknowledgeType {
        if may_renew && self.chooses(2) {
            AcknowledgeType::Renew
        } else if self.chooses(self.config.release_one_in) {
            AcknowledgeType::Release
        } else if self.chooses(self.config.reject_one_in) {
            AcknowledgeType::Reject
        } else {
            AcknowledgeType::Accept
        }
    }

    fn processing_time(&mut self) -> Duration {
        if self.chooses(self.config.stall_one_in) {
            return self.config.stall;
        }
        Duration::from_micros(self.random.below(self.config.processing.as_micros() as u64))
    }
}

/// The client's side of a share session.
#[derive(Debug)]
pub(super) struct Session {
    node: NodeId,
    pub(super) due: Due,
    /// The next request's epoch.
    epoch: i32,
    /// The partitions in the broker's copy of the session.
    partitions: BTreeSet<PartitionKey>,
    /// The records that the application has.
    held: BTreeSet<(PartitionKey, i64)>,
    /// Acknowledgements that are decided and not yet sent.
    unsent: Acknowledgements,
    /// Those in a ShareAcknowledge in flight.
    sent: Acknowledgements,
}

impl Session {
    pub(super) fn new(node: NodeId, now: Instant) -> Self {
        Self {
            node,
            due: Some(now),
            epoch: INITIAL_EPOCH,
            partitions: BTreeSet::new(),
            held: BTreeSet::new(),
            unsent: Acknowledgements::new(),
            sent: Acknowledgements::new(),
        }
    }

    /// The next request, or `None` once the session is closed and no partition is `wanted`.
    pub(super) fn request(
        &mut self,
        wanted: BTreeSet<PartitionKey>,
        application: &mut Application,
    ) -> Option<Effect> {
        let is_closing = wanted.is_empty();
        let body: RequestBody = if self.epoch == INITIAL_EPOCH {
            if is_closing {
                return None;
            }
            self.fetch(wanted, &Acknowledgements::new(), application).into()
        } else {
            let acknowledgements = self.process(is_closing, application);
            // Naming a partition in a ShareFetch would add it to the session.
            let is_separate = acknowledgements.keys().any(|key| !wanted.contains(key))
                || !acknowledgements.is_empty()
                    && application.chooses(application.config.separate_one_in);
            if is_closing {
                self.epoch = FINAL_EPOCH;
            }
            if is_closing || is_separate {
                self.acknowledge(acknowledgements, application).into()
            } else {
                self.fetch(wanted, &acknowledgements, application).into()
            }
        };
        let timeout = REQUEST_TIMEOUT + application.config.max_wait;
        Some(Effect::Send { to: self.node, version: VERSION, body, timeout })
    }

    /// Decides what becomes of the held records.
    fn process(&mut self, is_closing: bool, application: &mut Application) -> Acknowledgements {
        let mut acknowledgements = std::mem::take(&mut self.unsent);
        let may_renew = !is_closing && application.chooses(application.config.renew_one_in);
        self.held.retain(|(key, offset)| {
            if application.chooses(application.config.keep_one_in) {
                return true;
            }
            if application.chooses(application.config.forget_one_in) {
                return false;
            }
            let kind = application.decide(may_renew);
            acknowledgements.entry(*key).or_default().insert(*offset, kind);
            kind == AcknowledgeType::Renew
        });
        acknowledgements
    }

    fn fetch(
        &mut self,
        wanted: BTreeSet<PartitionKey>,
        acknowledgements: &Acknowledgements,
        Application { member_id, config, .. }: &Application,
    ) -> ShareFetchRequest {
        use share_fetch_request::{
            AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic,
        };
        let named = wanted
            .iter()
            .filter(|key| !self.partitions.contains(key) || acknowledgements.contains_key(key));
        let mut topics: Vec<FetchTopic> = Vec::new();
        for key @ (topic_id, index) in named {
            let batches = acknowledgements.get(key).map(batches).unwrap_or_default().into_iter();
            let batches = batches.map(|(first_offset, last_offset, types)| AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: types,
                ..Default::default()
            });
            let partition = FetchPartition {
                partition_index: *index,
                acknowledgement_batches: batches.collect(),
                ..Default::default()
            };
            match topics.last_mut().filter(|topic| topic.topic_id == *topic_id) {
                Some(topic) => topic.partitions.push(partition),
                None => {
                    let (topic_id, partitions) = (*topic_id, vec![partition]);
                    topics.push(FetchTopic { topic_id, partitions, ..Default::default() });
                }
            }
        }
        let forgotten = self.partitions.difference(&wanted).map(|&(topic_id, index)| {
            ForgottenTopic { topic_id, partitions: vec![index], ..Default::default() }
        });
        // A request that renews locks must not fetch.
        let is_renew_ack = has_renewal(acknowledgements);
        let limit = |value: i32| if is_renew_ack { 0 } else { value };
        let request = ShareFetchRequest {
            group_id: Some(config.group.clone()),
            member_id: Some(member_id.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms: limit(config.max_wait.as_millis() as i32),
            min_bytes: limit(1),
            max_bytes: limit(MAX_BYTES as i32),
            max_records: limit(config.max_records),
            batch_size: limit(config.max_records),
            share_acquire_mode: config.record_limit.into(),
            is_renew_ack,
            topics,
            forgotten_topics_data: forgotten.collect(),
            ..Default::default()
        };
        self.partitions = wanted;
        request
    }

    fn acknowledge(
        &mut self,
        acknowledgements: Acknowledgements,
        Application { member_id, config, .. }: &Application,
    ) -> ShareAcknowledgeRequest {
        use share_acknowledge_request::{
            AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
        };
        let mut topics: BTreeMap<_, Vec<AcknowledgePartition>> = BTreeMap::new();
        for ((topic_id, index), offsets) in &acknowledgements {
            let batches = batches(offsets).into_iter();
            let batches = batches.map(|(first_offset, last_offset, types)| AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: types,
                ..Default::default()
            });
            topics.entry(*topic_id).or_default().push(AcknowledgePartition {
                partition_index: *index,
                acknowledgement_batches: batches.collect(),
                ..Default::default()
            });
        }
        let topic = |(topic_id, partitions)| AcknowledgeTopic {
            topic_id,
            partitions,
            ..Default::default()
        };
        let is_renew_ack = has_renewal(&acknowledgements);
        self.sent = acknowledgements;
        ShareAcknowledgeRequest {
            group_id: Some(config.group.clone()),
            member_id: Some(member_id.clone()),
            share_session_epoch: self.epoch,
            is_renew_ack,
            topics: topics.into_iter().map(topic).collect(),
            ..Default::default()
        }
    }

    pub(super) fn on_response(
        &mut self,
        reply: Option<ResponseBody>,
        now: Instant,
        application: &mut Application,
    ) -> Vec<LeaderHint> {
        let sent = std::mem::take(&mut self.sent);
        let mut errors = Vec::new();
        let error = match reply {
            Some(ResponseBody::ShareFetch(response)) => self.on_fetched(response, &mut errors),
            Some(ResponseBody::ShareAcknowledge(response)) => {
                self.on_acknowledged(&response, sent, &mut errors)
            }
            _ => {
                let unknown = |key: &PartitionKey| (*key, NodeId::NONE, LeaderEpoch::NONE);
                errors.extend(self.partitions.iter().map(|key| (NOT_LEADER, unknown(key))));
                ErrorCode::NetworkException
            }
        };
        if error == ErrorCode::None && self.epoch != FINAL_EPOCH {
            self.epoch += 1;
        } else {
            self.epoch = INITIAL_EPOCH;
            self.partitions.clear();
        }
        errors.retain(|(error, _)| *error != ErrorCode::None);
        let first = errors.first().map(|(error, _)| *error);
        let failure = Some(error).filter(|error| *error != ErrorCode::None).or(first);
        application.last_error = failure.unwrap_or(application.last_error);
        let busy =
            if self.held.is_empty() { Duration::ZERO } else { application.processing_time() };
        self.due = Some(now + busy.max(failure.map_or(Duration::ZERO, |_| RETRY_BACKOFF)));
        errors.into_iter().filter(|(error, _)| is_leader_lost(*error)).map(|it| it.1).collect()
    }

    fn on_fetched(
        &mut self,
        response: ShareFetchResponse,
        errors: &mut Vec<(ErrorCode, LeaderHint)>,
    ) -> ErrorCode {
        for topic in response.responses {
            for data in topic.partitions {
                let (key, leader) = ((topic.topic_id, data.partition_index), &data.current_leader);
                let hint = (key, NodeId(leader.leader_id), LeaderEpoch(leader.leader_epoch));
                errors.push((ErrorCode::from_code(data.error_code), hint));
                self.on_records(key, data);
            }
        }
        ErrorCode::from_code(response.error_code)
    }

    /// Takes the acquired records. An acquired offset without a record is a gap, unless the response
    /// is corrupt.
    fn on_records(&mut self, key: PartitionKey, data: share_fetch_response::PartitionData) {
        let bytes = data.records.read().unwrap_or_default();
        let (mut present, mut buffer) = (BTreeSet::new(), ReadBuffer::default());
        let is_intact = Batches::new(bytes).all(|batch| {
            let Ok(batch) = batch else { return false };
            let view = batch.view();
            let is_intact = view.check_crc().is_ok();
            if is_intact
                && !view.is_control()
                && let Ok(records) = view.records(&mut buffer, MAX_BYTES)
            {
                present.extend(records.flatten().map(|record| record.offset.get()));
            }
            is_intact
        });
        let missing = if is_intact { AcknowledgeType::Gap } else { AcknowledgeType::Release };
        for offset in data.acquired_records.iter().flat_map(|it| it.first_offset..=it.last_offset) {
            if present.contains(&offset) {
                self.held.insert((key, offset));
            } else {
                self.unsent.entry(key).or_default().insert(offset, missing);
            }
        }
    }

    fn on_acknowledged(
        &mut self,
        response: &ShareAcknowledgeResponse,
        mut sent: Acknowledgements,
        errors: &mut Vec<(ErrorCode, LeaderHint)>,
    ) -> ErrorCode {
        for topic in &response.responses {
            for data in &topic.partitions {
                let (key, leader) = ((topic.topic_id, data.partition_index), &data.current_leader);
                let error = ErrorCode::from_code(data.error_code);
                let hint = (key, NodeId(leader.leader_id), LeaderEpoch(leader.leader_epoch));
                errors.push((error, hint));
                if error.is_retriable() && !is_leader_lost(error) {
                    self.unsent.extend(sent.remove_entry(&key));
                }
            }
        }
        ErrorCode::from_code(response.error_code)
    }
}

const NOT_LEADER: ErrorCode = ErrorCode::NotLeaderOrFollower;

fn is_leader_lost(error: ErrorCode) -> bool {
    use ErrorCode::{
        FencedLeaderEpoch, KafkaStorageError, UnknownTopicId, UnknownTopicOrPartition,
    };
    matches!(
        error,
        NOT_LEADER
            | FencedLeaderEpoch
            | KafkaStorageError
            | UnknownTopicId
            | UnknownTopicOrPartition
    )
}

fn has_renewal(acknowledgements: &Acknowledgements) -> bool {
    acknowledgements.values().flat_map(BTreeMap::values).any(|it| *it == AcknowledgeType::Renew)
}

/// Each run of consecutive offsets: the first, the last, and their types or their common type.
fn batches(offsets: &BTreeMap<i64, AcknowledgeType>) -> Vec<(i64, i64, Vec<i8>)> {
    let mut batches: Vec<(i64, i64, Vec<i8>)> = Vec::new();
    for (&offset, &kind) in offsets {
        match batches.last_mut().filter(|(_, last, _)| *last + 1 == offset) {
            Some((_, last, types)) => {
                *last = offset;
                types.push(kind as i8);
            }
            None => batches.push((offset, offset, vec![kind as i8])),
        }
    }
    for (.., types) in &mut batches {
        if types.iter().all(|kind| *kind == types[0]) {
            types.truncate(1);
        }
    }
    batches
}
