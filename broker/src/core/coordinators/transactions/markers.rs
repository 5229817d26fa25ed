//! WriteTxnMarkers: sending markers as the coordinator, batched per broker, and writing them as a
//! partition leader.
//!
//! A deleted partition needs no marker. If the leader is unknown, unreachable or has changed, the
//! coordinator's timer retries. If the leader has seen a newer producer or coordinator epoch, this
//! coordinator is fenced and stops.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator::transactions::{Marker, MarkerOutcome};
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use protocol::records::EndTransactionMarker;
use protocol::{ErrorCode, LeaderEpoch, NodeId, Offset, ProducerEpoch, ProducerId, TopicPartition};

use super::TransactionCoordinator;
use super::shard::TxnShard;
use crate::core::coordinators::groups::GroupMarker;
use crate::core::coordinators::runtime::ShardHandle;
use crate::core::gather::gather;
use crate::core::internal_topics::GROUP_TOPIC;
use crate::core::partition::TransactionEnd;

const VERSION: i16 = 2;
/// Maximum markers per request. An unbounded request could time out on every retry.
const MAX_MARKERS_PER_REQUEST: usize = 1000;
/// The `TransactionVersion` of markers that bump the producer epoch.
const EPOCH_BUMP_VERSION: i8 = 2;

/// Receives the WriteTxnMarkers response.
pub(crate) type MarkersReply = Box<dyn FnOnce(WriteTxnMarkersResponse) + Send>;

/// The marker, topic and partition indexes of one result in the response.
struct ResultIndex(usize, usize, usize);

impl TransactionCoordinator {
    pub(super) fn send_markers(
        self: &Arc<Self>,
        handle: &Arc<ShardHandle<TxnShard>>,
        epoch: LeaderEpoch,
        markers: Vec<Marker>,
    ) {
        let metadata = self.dependencies.replicas.metadata();
        let mut settled = Vec::new();
        let mut by_leader: BTreeMap<NodeId, Vec<Marker>> = BTreeMap::new();
        for marker in markers {
            let (topic, index) = &marker.partition;
            let found = metadata.image.topic_by_name(topic);
            match found.and_then(|topic| topic.partitions.get(index)) {
                None => settled.push((marker, MarkerOutcome::Done)),
                Some(partition) if partition.leader == NodeId::NONE => {
                    settled.push((marker, MarkerOutcome::Retry));
                }
                Some(partition) => by_leader.entry(partition.leader).or_default().push(marker),
            }
        }
        for (leader, markers) in by_leader {
            let mut left = markers.into_iter().peekable();
            while left.peek().is_some() {
                let some = left.by_ref().take(MAX_MARKERS_PER_REQUEST).collect();
                self.send_to(handle, leader, epoch, some);
            }
        }
        if !settled.is_empty() {
            self.run(handle, |shard, context| shard.on_markers(&settled, context));
        }
    }

    fn send_to(
        self: &Arc<Self>,
        handle: &Arc<ShardHandle<TxnShard>>,
        leader: NodeId,
        epoch: LeaderEpoch,
        markers: Vec<Marker>,
    ) {
        let request = build_request(epoch, &markers);
        let (coordinator, handle) = (self.clone(), handle.clone());
        let on_response = move |result: Option<WriteTxnMarkersResponse>| {
            let outcomes = outcomes_of(markers, result);
            coordinator.run(&handle, |shard, context| shard.on_markers(&outcomes, context));
        };
        if leader == self.dependencies.replicas.node() {
            self.write_markers(request, Box::new(move |response| on_response(Some(response))));
            return;
        }
        let timeout = self.settings.commit_timeout + self.settings.commit_timeout;
        self.host.call_peer(leader, VERSION, request, timeout, on_response);
    }

    /// Writes markers as the partition leader and responds once they are committed.
    pub(crate) fn write_markers(&self, request: WriteTxnMarkersRequest, reply: MarkersReply) {
        let now = self.host.clock.now();
        let mut response = WriteTxnMarkersResponse::default();
        let mut positions = Vec::new();
        let mut entries = Vec::new();
        let mut group_markers = Vec::new();
        for (at, mut marker) in request.markers.into_iter().enumerate() {
            dedup_partitions(&mut marker);
            let producer = (ProducerId(marker.producer_id), ProducerEpoch(marker.producer_epoch));
            let built = EndTransactionMarker {
                commit: marker.transaction_result,
                coordinator_epoch: marker.coordinator_epoch,
            }
            .build(Offset::ZERO, LeaderEpoch::NONE, now.wall_clock_ms, producer);
            let raises_epoch = marker.transaction_version >= EPOCH_BUMP_VERSION;
            let ending = TransactionEnd { producer, raises_epoch };
            for (topic_at, topic) in marker.topics.iter().enumerate() {
                let name: Arc<str> = topic.name.as_str().into();
                for (index_at, index) in topic.partition_indexes.iter().enumerate() {
                    let Ok(bytes) = &built else { continue };
                    let position = ResultIndex(at, topic_at, index_at);
                    if topic.name == GROUP_TOPIC {
                        let (commit, batch) = (marker.transaction_result, bytes.clone());
                        group_markers.push((
                            position,
                            *index,
                            GroupMarker { ending, commit, batch },
                        ));
                        continue;
                    }
                    positions.push(position);
                    let partition = TopicPartition::new(name.clone(), *index);
                    entries.push((partition, ending, bytes.clone()));
                }
            }
            response.markers.push(empty_result(&marker));
        }
        let mut replies = gather(group_markers.len() + 1, move |results: Vec<Vec<_>>| {
            for (ResultIndex(marker, topic, index), error) in results.into_iter().flatten() {
                let topic = &mut response.markers[marker].topics[topic];
                topic.partitions[index].error_code = ErrorCode::code(error);
            }
            reply(response);
        });
        for ((position, index, marker), reply) in group_markers.into_iter().zip(&mut replies) {
            let on_written = move |error| reply(vec![(position, error)]);
            self.dependencies.groups.write_marker(index, &marker, on_written);
        }
        let Some(reply) = replies.next() else { return };
        let on_written =
            move |errors: Vec<ErrorCode>| reply(positions.into_iter().zip(errors).collect());
        let timeout = self.settings.commit_timeout;
        self.dependencies.replicas.append_markers(entries, timeout, Box::new(on_written));
    }
}

/// Builds a request. `markers` must be grouped by transaction, then by topic.
fn build_request(epoch: LeaderEpoch, markers: &[Marker]) -> WriteTxnMarkersRequest {
    let mut request = WriteTxnMarkersRequest::default();
    for marker in markers {
        let last = request.markers.last();
        if last.is_none_or(|known| known.producer_id != marker.producer_id.get()) {
            request.markers.push(WritableTxnMarker {
                producer_id: marker.producer_id.get(),
                producer_epoch: marker.producer_epoch.get(),
                transaction_result: marker.commit,
                coordinator_epoch: epoch.get(),
                transaction_version: if marker.raises_epoch { EPOCH_BUMP_VERSION } else { 0 },
                ..WritableTxnMarker::default()
            });
        }
        let (name, index) = &marker.partition;
        let Some(WritableTxnMarker { topics, .. }) = request.markers.last_mut() else { continue };
        match topics.last_mut().filter(|topic| topic.name == *name) {
            Some(topic) => topic.partition_indexes.push(*index),
            None => topics.push(WritableTxnMarkerTopic {
                name: name.clone(),
                partition_indexes: vec![*index],
                ..WritableTxnMarkerTopic::default()
            }),
        }
    }
    request
}

/// Pairs each marker with its outcome. Markers without a result are retried.
fn outcomes_of(
    markers: Vec<Marker>,
    response: Option<WriteTxnMarkersResponse>,
) -> Vec<(Marker, MarkerOutcome)> {
    let mut errors: BTreeMap<(i64, String, i32), i16> = BTreeMap::new();
    for result in response.into_iter().flat_map(|response| response.markers) {
        for topic in result.topics {
            for partition in topic.partitions {
                let key = (result.producer_id, topic.name.clone(), partition.partition_index);
                errors.insert(key, partition.error_code);
            }
        }
    }
    let outcome = |marker: &Marker| {
        let (topic, index) = &marker.partition;
        let error = errors.get(&(marker.producer_id.get(), topic.clone(), *index));
        match error.map(|code| ErrorCode::from_code(*code)) {
            Some(ErrorCode::None) => MarkerOutcome::Done,
            Some(ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionCoordinatorFenced) => {
                MarkerOutcome::Fenced
            }
            _ => MarkerOutcome::Retry,
        }
    };
    let outcomes = markers.into_iter().map(|marker| {
        let outcome = outcome(&marker);
        (marker, outcome)
    });
    outcomes.collect()
}

/// Removes duplicate partitions, so that each gets one marker.
fn dedup_partitions(marker: &mut WritableTxnMarker) {
    let mut named: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for WritableTxnMarkerTopic { name, partition_indexes, .. } in &mut marker.topics {
        let named = named.entry(name).or_default();
        partition_indexes.retain(|index| named.insert(*index));
    }
}

fn empty_result(marker: &WritableTxnMarker) -> WritableTxnMarkerResult {
    let topics = marker.topics.iter().map(|topic| WritableTxnMarkerTopicResult {
        name: topic.name.clone(),
        partitions: topic
            .partition_indexes
            .iter()
            .map(|index| WritableTxnMarkerPartitionResult {
                partition_index: *index,
                error_code: ErrorCode::UnknownServerError.code(),
                ..WritableTxnMarkerPartitionResult::default()
            })
            .collect(),
        ..WritableTxnMarkerTopicResult::default()
    });
    WritableTxnMarkerResult {
        producer_id: marker.producer_id,
        topics: topics.collect(),
        ..WritableTxnMarkerResult::default()
    }
}
