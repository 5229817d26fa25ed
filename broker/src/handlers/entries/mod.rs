//! Fails parts of a request, for authorization and client faults alike.
//!
//! An *entry* is the smallest part of a request that has its own error field: a partition, a topic,
//! a group or the whole request. [`fail`] builds the errors of the entries that a [`Selection`]
//! picks, and can remove them from the request. [`merge()`] adds them to the handler's response.

mod errors;
mod fetch;
mod merge;
mod metadata;
mod security_apis;
mod share;
mod share_session;

use std::sync::Arc;

use protocol::{ErrorCode, Uuid};

pub(super) use self::errors::{TRANSACTION_KEY, fail};
pub(super) use self::fetch::is_session_error;
pub(super) use self::merge::{merge, upsert};
pub(super) use self::share_session::is_share_request_error;
use super::client_service::ClientService;
use crate::core::CallContext;
use crate::core::metadata_cache::MetadataCache;

/// What one entry of a request names.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Entry<'a> {
    pub(super) topic: Option<&'a str>,
    pub(super) partition: Option<i32>,
    pub(super) group: Option<&'a str>,
    pub(super) transactional_id: Option<&'a str>,
    /// Whether it is a config resource that belongs to the cluster, such as a broker.
    pub(super) is_cluster: bool,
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
}

/// Picks entries.
pub(super) type Selector<'a> = Box<dyn Fn(Entry<'_>) -> bool + 'a>;

/// One pass over the entries of a request.
pub(super) struct Selection<'a> {
    core: &'a dyn ClientService,
    context: &'a CallContext,
    metadata: Arc<MetadataCache>,
    version: i16,
    selects: Selector<'a>,
    error: ErrorCode,
    /// The error message, for the APIs that have one.
    pub(super) message: Option<&'static str>,
    /// The only partition that is selected, if there is one.
    pub(super) partition: Option<i32>,
    /// Whether entries are selected by their topic or partition.
    pub(super) is_by_topic: bool,
    /// Whether only a share request's acknowledgements are selected.
    pub(super) is_by_acknowledgement: bool,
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
        core: &'a dyn ClientService,
        context: &'a CallContext,
        error: ErrorCode,
        selects: Selector<'a>,
    ) -> Self {
        Self {
            core,
            context,
            metadata: core.metadata(),
            version: context.api_version,
            selects,
            error,
            message: None,
            partition: None,
            is_by_topic: false,
            is_by_acknowledgement: false,
            removes: false,
            selected: 0,
            kept: 0,
            is_whole: false,
        }
    }

    fn message(&self) -> Option<String> {
        self.message.map(str::to_owned)
    }

    /// Counts an entry and returns whether it is selected.
    fn take(&mut self, entry: Entry<'_>) -> bool {
        let is_selected = (self.selects)(entry);
        self.selected += usize::from(is_selected);
        self.kept += usize::from(!is_selected);
        is_selected
    }

    /// Visits a request that has a single error field.
    fn take_whole(&mut self, entry: Entry<'_>) {
        self.take(entry);
        self.is_whole = true;
    }

    /// The name of a topic that is identified by either name or id. It is empty for an unknown id.
    fn topic_name(&self, name: &str, id: Option<Uuid>) -> Arc<str> {
        match id.filter(|id| !id.is_zero()) {
            Some(id) => self.metadata.image.topic_name(id).cloned().unwrap_or_default(),
            None => name.into(),
        }
    }

    /// For a request or group that has an error field above those of its partitions: whether the
    /// error belongs there. `selected_before` is the count from before its partitions were visited.
    fn fails_above(&mut self, selected_before: usize, entry: Entry<'_>) -> bool {
        let has_selected = self.selected > selected_before;
        if self.belongs_above_partitions() {
            return has_selected || self.take(entry);
        }
        self.kept += usize::from(!has_selected);
        false
    }

    /// Clients handle most errors at only one level. The selection decides for the others.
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
            _ => !self.is_by_topic,
        }
    }
}

/// Appends a default element and returns it, which saves naming its generated type.
fn append<T: Default>(list: &mut Vec<T>) -> &mut T {
    let index = list.len();
    list.push(T::default());
    &mut list[index]
}
