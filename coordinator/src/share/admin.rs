//! The requests that change the state of an empty share group: AlterShareGroupOffsets,
//! DeleteShareGroupOffsets and DeleteGroups. Each is one operation (see `operations`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use protocol::messages::delete_groups_response::DeletableGroupResult;
use protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteGroupsResponse,
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
};
use protocol::{ErrorCode, Offset, ResponseBody, Uuid};

use super::group::StatePartitions;
use super::operations::{self, LAST_STATE_EPOCH, Queue, StateChange, StateFailures};
use super::record::Records;
use super::{Step, existing};
use crate::consumer::ApiError;
use crate::group::Groups;
use crate::shard::{Context, Token, Topics};

/// A request that waits until its group has no operation in progress.
#[derive(Debug)]
pub(crate) enum AdminRequest {
    AlterOffsets(AlterShareGroupOffsetsRequest),
    DeleteOffsets(DeleteShareGroupOffsetsRequest),
    /// DeleteGroups for the group with this id.
    DeleteGroup(String),
}

impl AdminRequest {
    fn group_id(&self) -> &str {
        match self {
            AdminRequest::AlterOffsets(request) => &request.group_id,
            AdminRequest::DeleteOffsets(request) => &request.group_id,
            AdminRequest::DeleteGroup(id) => id,
        }
    }

    pub(super) fn empty_response(&self) -> ResponseBody {
        match self {
            AdminRequest::AlterOffsets(_) => AlterShareGroupOffsetsResponse::default().into(),
            AdminRequest::DeleteOffsets(_) => DeleteShareGroupOffsetsResponse::default().into(),
            AdminRequest::DeleteGroup(id) => deletion_result(id, ErrorCode::None),
        }
    }

    fn error_response(&self, error: ApiError) -> ResponseBody {
        match self {
            AdminRequest::AlterOffsets(_) => alter_error(error).into(),
            AdminRequest::DeleteOffsets(_) => delete_error(error).into(),
            AdminRequest::DeleteGroup(id) => deletion_result(id, error.code),
        }
    }
}

/// The error's code, and its message or else Kafka's default one.
fn code_and_message(error: impl Into<ApiError>) -> (i16, Option<String>) {
    let ApiError { code, message } = error.into();
    let default = match code {
        ErrorCode::CoordinatorLoadInProgress => {
            "The coordinator is loading and hence can't process requests."
        }
        ErrorCode::CoordinatorNotAvailable => "The coordinator is not available.",
        ErrorCode::InvalidGroupId => "The group id is invalid.",
        ErrorCode::NonEmptyGroup => "The group is not empty.",
        ErrorCode::NotCoordinator => "This is not the correct coordinator.",
        ErrorCode::UnknownTopicOrPartition => "This server does not host this topic-partition.",
        other => other.kafka_name(),
    };
    (code.code(), message.or_else(|| Some(default.to_owned())))
}

/// The AlterShareGroupOffsets response for an error of the whole request.
pub(crate) fn alter_error(error: ApiError) -> AlterShareGroupOffsetsResponse {
    let (error_code, error_message) = code_and_message(error);
    AlterShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }
}

/// The DeleteShareGroupOffsets response for an error of the whole request.
pub(crate) fn delete_error(error: ApiError) -> DeleteShareGroupOffsetsResponse {
    let (error_code, error_message) = code_and_message(error);
    DeleteShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }
}

fn deletion_result(id: &str, error: ErrorCode) -> ResponseBody {
    let (group_id, error_code) = (id.to_owned(), error.code());
    let results = vec![DeletableGroupResult { group_id, error_code, ..Default::default() }];
    DeleteGroupsResponse { results, ..Default::default() }.into()
}

/// Starts the request's operation, or queues it behind the group's current one.
pub(crate) fn admin(
    groups: &Groups,
    context: &mut Context<'_>,
    token: Token,
    request: AdminRequest,
) {
    if let Some(queue) = context.share.queues.get_mut(request.group_id()) {
        return queue.waiting.push_back((token, request));
    }
    let id: Arc<str> = request.group_id().into();
    if let Err(error) = check_group(groups, context, &request) {
        let response = request.error_response(error);
        return context.output.respond_after_commit(token, response, context.written);
    }
    let (mut state, topics) = (operations::state_of(groups, &id), context.topics);
    let (response, changes) = match &request {
        AdminRequest::AlterOffsets(request) => alter_offsets(request, &mut state, topics),
        AdminRequest::DeleteOffsets(request) => delete_offsets(request, &mut state, topics),
        AdminRequest::DeleteGroup(_) => {
            (request.empty_response(), start_deleting(state.topics(), &mut state, topics))
        }
    };
    if !changes.is_empty() {
        let queue = Queue { requester: Some((token, response)), ..Queue::default() };
        context.share.queues.insert(id.clone(), queue);
        // The record is written even if it changes nothing, because its offset is the state epoch.
        let records = vec![Records(&id).state(&state, topics)];
        operations::write(context, &id, records, None, Step::Start(changes));
    } else if let AdminRequest::DeleteGroup(_) = request {
        context.share.queues.insert(id.clone(), Queue::default());
        let records = Records(&id).remove_group().into();
        operations::write(context, &id, records, Some((token, response)), Step::Finish);
    } else {
        context.output.respond_after_commit(token, response, context.written);
    }
}

/// The group must be an empty share group. AlterShareGroupOffsets creates a missing one.
fn check_group(
    groups: &Groups,
    context: &Context<'_>,
    request: &AdminRequest,
) -> Result<(), ApiError> {
    let id = request.group_id();
    let alters = matches!(request, AdminRequest::AlterOffsets(_));
    if alters && !groups.contains_key(id) {
        return Ok(());
    }
    let (_, group) = existing(groups, id)?;
    if !group.members.is_empty() {
        return Err(ErrorCode::NonEmptyGroup.into());
    }
    if alters && context.written >= Some(Offset(LAST_STATE_EPOCH.into())) {
        // The share coordinator would take the reset for a retry, and ignore it.
        let message =
            "The share group has run out of state epochs. Delete it, then set its offsets.";
        return Err(ApiError::new(ErrorCode::FencedStateEpoch, message));
    }
    Ok(())
}

fn alter_offsets(
    request: &AlterShareGroupOffsetsRequest,
    state: &mut StatePartitions,
    topics: &dyn Topics,
) -> (ResponseBody, Vec<StateChange>) {
    // The last mention of a partition wins.
    let mut offsets = BTreeMap::new();
    let mut responses = Vec::new();
    for topic in &request.topics {
        let topic_id = topics.topic_id(&topic.topic_name).unwrap_or(Uuid::ZERO);
        let count = topics.partition_count(&topic.topic_name).unwrap_or(0);
        let partitions = topic.partitions.iter().map(|partition| {
            let partition_index = partition.partition_index;
            let mut result =
                AlterShareGroupOffsetsResponsePartition { partition_index, ..Default::default() };
            if (0..count).contains(&partition_index) {
                offsets.insert((topic_id, partition_index), Offset(partition.start_offset));
                state.start_initializing(topic_id, partition_index);
            } else {
                (result.error_code, result.error_message) =
                    code_and_message(ErrorCode::UnknownTopicOrPartition);
            }
            result
        });
        responses.push(AlterShareGroupOffsetsResponseTopic {
            topic_name: topic.topic_name.clone(),
            topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        });
    }
    let changes = offsets.into_iter().map(|((topic_id, partition), offset)| StateChange {
        topic_id,
        partition,
        start_offset: Some(offset),
    });
    (AlterShareGroupOffsetsResponse { responses, ..Default::default() }.into(), changes.collect())
}

/// The topics that are deleted come first in the response, once each.
fn delete_offsets(
    request: &DeleteShareGroupOffsetsRequest,
    state: &mut StatePartitions,
    topics: &dyn Topics,
) -> (ResponseBody, Vec<StateChange>) {
    let (known, mut deleted) = (state.topics(), BTreeSet::new());
    let mut responses = Vec::new();
    for topic in &request.topics {
        let topic_name = topic.topic_name.clone();
        let mut result = DeleteShareGroupOffsetsResponseTopic { topic_name, ..Default::default() };
        let unknown = ErrorCode::UnknownTopicOrPartition;
        match topics.topic_id(&topic.topic_name) {
            Some(id) if deleted.contains(&id) => continue,
            Some(id) if known.contains(&id) => {
                result.topic_id = id;
                deleted.insert(id);
            }
            Some(_) => {
                let error = ApiError::new(unknown, "There is no offset information to delete.");
                (result.error_code, result.error_message) = code_and_message(error);
            }
            None => (result.error_code, result.error_message) = code_and_message(unknown),
        }
        responses.push(result);
    }
    responses.sort_by_key(|result| result.error_code != 0);
    let response = DeleteShareGroupOffsetsResponse { responses, ..Default::default() };
    (response.into(), start_deleting(deleted, state, topics))
}

/// Marks topics as deleting, and returns the changes that delete all their partitions.
fn start_deleting(
    ids: BTreeSet<Uuid>,
    state: &mut StatePartitions,
    topics: &dyn Topics,
) -> Vec<StateChange> {
    let mut changes = Vec::new();
    for topic_id in ids {
        state.remove(topic_id);
        let name = topics.topic_name(topic_id);
        if let Some(count) = name.and_then(|name| topics.partition_count(&name)) {
            state.deleting.insert(topic_id);
            let deletion = |partition| StateChange { topic_id, partition, start_offset: None };
            changes.extend((0..count).map(deletion));
        }
    }
    changes
}

/// Adds an operation's failures to its response. Returns whether to delete the group.
pub(super) fn complete(
    groups: &Groups,
    id: &str,
    response: &mut ResponseBody,
    failures: &StateFailures,
) -> bool {
    match response {
        ResponseBody::AlterShareGroupOffsets(response) => {
            for topic in &mut response.responses {
                for result in &mut topic.partitions {
                    if let Some(error) = failures.get(&(topic.topic_id, result.partition_index)) {
                        result.error_code = error.code.code();
                        result.error_message = Some(error.message.clone());
                    }
                }
            }
        }
        ResponseBody::DeleteShareGroupOffsets(response) => {
            for result in &mut response.responses {
                let mut of_topic =
                    failures.range((result.topic_id, 0)..=(result.topic_id, i32::MAX));
                if let Some((_, error)) = of_topic.next() {
                    (result.error_code, result.error_message) = code_and_message(error.code);
                }
            }
        }
        _ => {
            // A member can join while the state is being deleted.
            let is_empty = groups.get(id).is_none_or(|group| group.is_empty());
            let error = failures.values().next().map(|error| error.code);
            let error = error.or((!is_empty).then_some(ErrorCode::NonEmptyGroup));
            *response = deletion_result(id, error.unwrap_or(ErrorCode::None));
            return error.is_none();
        }
    }
    false
}
