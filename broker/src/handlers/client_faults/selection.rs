//! Decides which entries of a request a fault applies to.

use protocol::{ApiKey, ErrorCode, RequestBody};
use security::acl::ResourceType;

use super::Failure;
use crate::core::CallContext;
use crate::core::client_faults::rule::Filter;
use crate::handlers::authorization::resource_name;
use crate::handlers::client_service::ClientService;
use crate::handlers::entries::{Entry, Selection, TRANSACTION_KEY};

/// The filters and effects that can match requests of one API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FilterScope {
    /// Requests name topics.
    pub has_topics: bool,
    /// Requests name partitions, or responses describe them.
    pub has_partitions: bool,
    /// Requests name groups.
    pub has_groups: bool,
    /// Requests name transactional ids.
    pub has_transactions: bool,
    /// Responses can be served from old metadata.
    pub can_be_stale: bool,
}

impl FilterScope {
    /// The scope of `api`.
    pub fn of(api: ApiKey) -> Self {
        use ApiKey::*;
        let (has_topics, has_partitions, has_groups) = match api {
            OffsetCommit
            | OffsetFetch
            | OffsetDelete
            | TxnOffsetCommit
            | ShareFetch
            | ShareAcknowledge
            | DescribeShareGroupOffsets
            | AlterShareGroupOffsets
            | InitializeShareGroupState
            | ReadShareGroupState
            | WriteShareGroupState
            | DeleteShareGroupState
            | ReadShareGroupStateSummary => (true, true, true),
            Produce
            | Fetch
            | ListOffsets
            | Metadata
            | DeleteRecords
            | OffsetForLeaderEpoch
            | AddPartitionsToTxn
            | WriteTxnMarkers
            | AlterReplicaLogDirs
            | DescribeLogDirs
            | ElectLeaders
            | AlterPartitionReassignments
            | ListPartitionReassignments
            | DescribeProducers
            | DescribeTopicPartitions => (true, true, false),
            DescribeConfigs | AlterConfigs | IncrementalAlterConfigs | DeleteShareGroupOffsets => {
                (true, false, true)
            }
            CreateTopics | DeleteTopics | CreatePartitions => (true, false, false),
            FindCoordinator
            | AddOffsetsToTxn
            | JoinGroup
            | Heartbeat
            | LeaveGroup
            | SyncGroup
            | DescribeGroups
            | DeleteGroups
            | ConsumerGroupHeartbeat
            | ConsumerGroupDescribe
            | ShareGroupHeartbeat
            | ShareGroupDescribe => (false, false, true),
            _ => (false, false, false),
        };
        let can_be_stale = matches!(api, Metadata | DescribeTopicPartitions);
        let has_transactions = matches!(
            api,
            Produce
                | InitProducerId
                | AddPartitionsToTxn
                | AddOffsetsToTxn
                | TxnOffsetCommit
                | EndTxn
                | FindCoordinator
                | DescribeTransactions
        );
        Self { has_topics, has_partitions, has_groups, has_transactions, can_be_stale }
    }
}

/// Whether `filter` selects `entry`.
pub(super) fn matches(filter: &Filter, entry: Entry<'_>) -> bool {
    (filter.topic.is_none() || filter.topic.as_deref() == entry.topic)
        && (filter.partition.is_none() || filter.partition == entry.partition)
        && (filter.group.is_none() || filter.group.as_deref() == entry.group)
        && filter.transaction.as_deref().zip(entry.transactional_id).is_none_or(|(a, b)| a == b)
}

/// Whether `request` names the transactional id `id`. Its entries have an id of their own only if
/// it can name several.
pub(super) fn names_transaction(request: &RequestBody, id: &str) -> bool {
    match request {
        RequestBody::FindCoordinator(request) => {
            request.key_type == TRANSACTION_KEY
                && (request.key == id || request.coordinator_keys.iter().any(|key| key == id))
        }
        RequestBody::DescribeTransactions(request) => {
            request.transactional_ids.iter().any(|named| named == id)
        }
        _ => resource_name(request, ResourceType::TransactionalId) == Some(id),
    }
}

/// Whether `filter` depends on the body of a request.
pub(super) fn names_entries(filter: &Filter) -> bool {
    filter.topic.is_some()
        || filter.partition.is_some()
        || filter.group.is_some()
        || filter.with_acknowledgements
}

/// Selects the entries that match `filter`, except those that an `earlier` fault has failed.
pub(super) fn select<'a>(
    core: &'a dyn ClientService,
    context: &'a CallContext,
    filter: &'a Filter,
    earlier: &'a [Failure],
    error: ErrorCode,
) -> Selection<'a> {
    let selects = move |entry: Entry<'_>| {
        matches(filter, entry) && !earlier.iter().any(|failure| matches(&failure.filter, entry))
    };
    let mut selection = Selection::new(core, context, error, Box::new(selects));
    selection.message = Some("injected by a client fault");
    selection.partition = filter.partition;
    selection.is_by_topic = filter.topic.is_some() || filter.partition.is_some();
    selection.is_by_acknowledgement = filter.with_acknowledgements;
    selection
}
