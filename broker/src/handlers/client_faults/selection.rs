//! Decides which entries of a request a fault applies to. An entry is the smallest part of a
//! request that has its own error field: a partition, a topic, a group or the whole request.

use std::sync::Arc;

use protocol::{ApiKey, ErrorCode, Uuid};

use super::Failure;
use crate::core::client_faults::Filter;
use crate::core::metadata_cache::MetadataCache;
use crate::core::{Broker, CallContext};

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
    /// Responses can be served from old metadata.
    pub can_be_stale: bool,
}

impl FilterScope {
    /// The scope of `api`.
    pub fn of(api: ApiKey) -> Self {
        use ApiKey::*;
        let (has_topics, has_partitions, has_groups) = match api {
            OffsetCommit | OffsetFetch | OffsetDelete | TxnOffsetCommit => (true, true, true),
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
            DescribeConfigs | AlterConfigs | IncrementalAlterConfigs => (true, false, true),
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
            | ConsumerGroupDescribe => (false, false, true),
            _ => (false, false, false),
        };
        let can_be_stale = matches!(api, Metadata | DescribeTopicPartitions);
        Self { has_topics, has_partitions, has_groups, can_be_stale }
    }
}

/// What one entry of a request names.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Entry<'a> {
    pub(super) topic: Option<&'a str>,
    pub(super) partition: Option<i32>,
    pub(super) group: Option<&'a str>,
}

impl<'a> Entry<'a> {
    pub(super) fn topic(topic: &'a str) -> Self {
        Self { topic: Some(topic), ..Self::default() }
    }

    pub(super) fn partition(topic: &'a str, partition: i32) -> Self {
        Self { partition: Some(partition), ..Self::topic(topic) }
    }

    pub(super) fn group(group: &'a str) -> Self {
        Self { group: Some(group), ..Self::default() }
    }

    pub(super) fn matches(self, filter: &Filter) -> bool {
        (filter.topic.is_none() || filter.topic.as_deref() == self.topic)
            && (filter.partition.is_none() || filter.partition == self.partition)
            && (filter.group.is_none() || filter.group.as_deref() == self.group)
    }
}

/// Whether `filter` depends on the body of a request.
pub(super) fn names_entries(filter: &Filter) -> bool {
    filter.topic.is_some() || filter.partition.is_some() || filter.group.is_some()
}

/// One pass of a filter over the entries of a request.
pub(super) struct Selection<'a> {
    pub(super) core: &'a Broker,
    pub(super) metadata: Arc<MetadataCache>,
    pub(super) version: i16,
    pub(super) filter: &'a Filter,
    pub(super) error: ErrorCode,
    /// Entries that these errors have failed are not selected again.
    earlier: &'a [Failure],
    /// Whether selected entries are removed from the request.
    pub(super) removes: bool,
    pub(super) selected: usize,
    /// Entries that the handler still has to serve.
    pub(super) kept: usize,
    /// Whether the error fails the whole request.
    pub(super) is_whole: bool,
}

impl<'a> Selection<'a> {
    pub(super) fn new(
        core: &'a Broker,
        context: &CallContext,
        filter: &'a Filter,
        earlier: &'a [Failure],
        error: ErrorCode,
    ) -> Self {
        Self {
            core,
            metadata: core.metadata(),
            version: context.api_version,
            filter,
            error,
            earlier,
            removes: false,
            selected: 0,
            kept: 0,
            is_whole: false,
        }
    }

    /// Counts an entry and returns whether it is selected.
    pub(super) fn take(&mut self, entry: Entry<'_>) -> bool {
        let is_selected = entry.matches(self.filter)
            && !self.earlier.iter().any(|failure| entry.matches(&failure.filter));
        self.selected += usize::from(is_selected);
        self.kept += usize::from(!is_selected);
        is_selected
    }

    /// Visits a request that has a single error field.
    pub(super) fn take_whole(&mut self, entry: Entry<'_>) {
        self.take(entry);
        self.is_whole = true;
    }

    /// The name of a topic that is identified by either name or id. It is empty for an unknown id.
    pub(super) fn topic_name(&self, name: &str, id: Option<Uuid>) -> Arc<str> {
        match id.filter(|id| !id.is_zero()) {
            Some(id) => self.metadata.image.topic_name(id).cloned().unwrap_or_default(),
            None => name.into(),
        }
    }

    /// For a request or group that has an error field above those of its partitions: whether the
    /// error belongs there. `selected_before` is the count from before its partitions were visited.
    pub(super) fn fails_above(&mut self, selected_before: usize, entry: Entry<'_>) -> bool {
        let has_selected = self.selected > selected_before;
        if self.belongs_above_partitions() {
            return has_selected || self.take(entry);
        }
        self.kept += usize::from(!has_selected);
        false
    }

    /// Clients handle most errors at only one level. The filter decides for the others.
    fn belongs_above_partitions(&self) -> bool {
        use ErrorCode::*;
        match self.error {
            NotCoordinator
            | CoordinatorNotAvailable
            | CoordinatorLoadInProgress
            | GroupAuthorizationFailed
            | GroupIdNotFound
            | InvalidGroupId
            | NonEmptyGroup
            | UnknownMemberId
            | StaleMemberEpoch
            | NotController
            | ClusterAuthorizationFailed => true,
            UnstableOffsetCommit
            | UnknownTopicOrPartition
            | UnknownTopicId
            | TopicAuthorizationFailed
            | GroupSubscribedToTopic
            | ElectionNotNeeded
            | PreferredLeaderNotAvailable
            | EligibleLeadersNotAvailable
            | InvalidReplicaAssignment
            | NoReassignmentInProgress => false,
            _ => self.filter.topic.is_none() && self.filter.partition.is_none(),
        }
    }
}

/// Appends a default element and returns it, which saves naming its generated type.
pub(super) fn append<T: Default>(list: &mut Vec<T>) -> &mut T {
    let index = list.len();
    list.push(T::default());
    &mut list[index]
}
