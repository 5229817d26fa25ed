//! OffsetDelete and DeleteGroups: tombstones for single offsets, and for whole groups.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ErrorCode;
use protocol::messages::delete_groups_response::DeletableGroupResult;
use protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, OffsetDeleteRequest, OffsetDeleteResponse,
};

use super::{Offsets, tombstone};
use crate::group::{Group, GroupKind, Groups};
use crate::shard::{Call, Context};

/// Handles OffsetDelete. Unknown partitions come first in the response. Subscribed topics fail with
/// `GROUP_SUBSCRIBED_TO_TOPIC`. Pending transactional offsets are deleted too, regardless of the
/// transaction's outcome.
pub(crate) fn delete_offsets(
    groups: &Groups,
    offsets: &Offsets,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: OffsetDeleteRequest,
) {
    let group = match check_group(groups, &request.group_id) {
        Ok(group) => group,
        Err(error) => {
            let error_code = error.code();
            let response = OffsetDeleteResponse { error_code, ..OffsetDeleteResponse::default() };
            return context.output.respond_after_commit(call.token, response, context.written);
        }
    };
    let mut builder = ResponseBuilder::default();
    let mut rest = Vec::new();
    for topic in &request.topics {
        let count = context.topics.partition_count(&topic.name).unwrap_or(0);
        for partition in &topic.partitions {
            let at = partition.partition_index;
            if (0..count).contains(&at) {
                rest.push((topic.name.as_str(), at));
            } else {
                builder.add(&topic.name, at, ErrorCode::UnknownTopicOrPartition);
            }
        }
    }
    let mut records = Vec::new();
    for (topic, at) in rest {
        let is_subscribed = group.is_subscribed_to(topic);
        let error = if is_subscribed { ErrorCode::GroupSubscribedToTopic } else { ErrorCode::None };
        let is_first = builder.add(topic, at, error);
        if !is_subscribed && is_first && offsets.has(&request.group_id, topic, at) {
            records.push(tombstone(&request.group_id, topic, at));
        }
    }
    let response =
        OffsetDeleteResponse { topics: builder.topics, ..OffsetDeleteResponse::default() };
    if records.is_empty() {
        context.output.respond_after_commit(call.token, response, group.written);
    } else {
        context.output.write(records, call, response);
    }
}

fn check_group<'g>(groups: &'g Groups, id: &str) -> Result<&'g Group, ErrorCode> {
    let group = groups.get(id).ok_or(ErrorCode::GroupIdNotFound)?;
    match &group.kind {
        GroupKind::Classic(classic) => classic.check_delete_offsets()?,
        GroupKind::Consumer(_) => {}
        GroupKind::Share(_) => return Err(ErrorCode::GroupIdNotFound),
    }
    Ok(group)
}

/// Groups partition results by topic and drops duplicates.
#[derive(Default)]
struct ResponseBuilder<'r> {
    topics: Vec<OffsetDeleteResponseTopic>,
    /// Each topic's index in `topics`, and the partitions already added.
    positions: BTreeMap<&'r str, (usize, BTreeSet<i32>)>,
}

impl<'r> ResponseBuilder<'r> {
    /// Adds a result. Returns `false` for a duplicate partition.
    fn add(&mut self, name: &'r str, partition_index: i32, error: ErrorCode) -> bool {
        let topics = &mut self.topics;
        let (at, named) = self.positions.entry(name).or_insert_with(|| {
            topics.push(OffsetDeleteResponseTopic { name: name.to_owned(), ..Default::default() });
            (topics.len() - 1, BTreeSet::new())
        });
        let is_first = named.insert(partition_index);
        if is_first {
            let error_code = error.code();
            let partition = OffsetDeleteResponsePartition { partition_index, error_code };
            topics[*at].partitions.push(partition);
        }
        is_first
    }
}

/// Handles DeleteGroups, deleting empty groups and their offsets in one batch. A duplicate group id
/// gets one result.
pub(crate) fn delete_groups(
    groups: &Groups,
    offsets: &Offsets,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: DeleteGroupsRequest,
) {
    let mut records = Vec::new();
    let mut results: Vec<DeletableGroupResult> = Vec::new();
    let mut named = BTreeSet::new();
    for id in request.groups_names {
        if !named.insert(id.clone()) {
            continue;
        }
        let error = match groups.get(&*id).map(|group| (group, group.check_delete())) {
            None => ErrorCode::GroupIdNotFound,
            Some((_, Err(error))) => error,
            // A share group is deleted only by a request that names no other group.
            Some((group, Ok(()))) if group.as_share().is_some() => ErrorCode::InvalidRequest,
            Some((group, Ok(()))) => {
                records.extend(offsets.tombstones(&id));
                records.extend(group.tombstones(&id));
                ErrorCode::None
            }
        };
        let error_code = error.code();
        results.push(DeletableGroupResult { group_id: id, error_code, ..Default::default() });
    }
    let response = DeleteGroupsResponse { results, ..DeleteGroupsResponse::default() };
    if records.is_empty() {
        context.output.respond_after_commit(call.token, response, context.written);
    } else {
        context.output.write(records, call, response);
    }
}
