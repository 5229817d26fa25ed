//! Group APIs. Each request is routed to the coordinator shard for its group. A request
//! for several groups is split across shards, and the responses are merged in request order.
//!
//! | API | split by |
//! |---|---|
//! | JoinGroup, SyncGroup, Heartbeat, LeaveGroup, OffsetCommit, OffsetDelete, ConsumerGroupHeartbeat | - |
//! | ShareGroupHeartbeat, AlterShareGroupOffsets, DeleteShareGroupOffsets | - |
//! | OffsetFetch | group, from v8 |
//! | DescribeGroups, DeleteGroups, ConsumerGroupDescribe, ShareGroupDescribe | group |
//! | ListGroups | all partitions that this broker leads |

#[cfg(test)]
mod share_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod validation_tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use coordinator::Caller;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DeleteGroupsRequest,
    DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse, ListGroupsRequest,
    ListGroupsResponse, OffsetFetchRequest, OffsetFetchResponse, ShareGroupDescribeRequest,
    ShareGroupDescribeResponse,
};
use protocol::{ErrorCode, RequestBody, ResponseBody};

use super::operations;
use crate::core::gather::gather;
use crate::core::reply::{Outcome, Responder};
use crate::core::{Broker, CallContext};

/// The first version of OffsetFetch that names several groups.
const FIRST_BATCHED_FETCH: i16 = 8;

/// Routes a request for one of this module's APIs to the group coordinator.
pub(super) fn handle(
    core: &Arc<Broker>,
    context: &CallContext,
    mut request: RequestBody,
    reply: Responder,
) {
    super::repeats::drop_repeats(&mut request);
    let version = context.api_version;
    match request {
        RequestBody::OffsetFetch(request) if version >= FIRST_BATCHED_FETCH => {
            fetch_offsets(core, context, request, reply);
        }
        RequestBody::DescribeGroups(request) => describe(core, context, request, reply),
        RequestBody::ConsumerGroupDescribe(request) => {
            describe_consumers(core, context, request, reply);
        }
        RequestBody::ShareGroupDescribe(request) => describe_shares(core, context, request, reply),
        RequestBody::DeleteGroups(request) => delete(core, context, request, reply),
        RequestBody::ListGroups(request) => list(core, context, &request, reply),
        request => {
            let group = group_of(&request).unwrap_or_default().to_owned();
            let reply = Box::new(move |response| reply(Outcome::Response(response)));
            let partition = core.groups.partition_of(&group);
            let access = core.access(context, request.api_key());
            core.groups.request_as(access, partition, &caller(context), version, request, reply);
        }
    }
}

/// The group id of a single-group request.
pub(super) fn group_of(request: &RequestBody) -> Option<&str> {
    Some(match request {
        RequestBody::JoinGroup(request) => &request.group_id,
        RequestBody::SyncGroup(request) => &request.group_id,
        RequestBody::Heartbeat(request) => &request.group_id,
        RequestBody::LeaveGroup(request) => &request.group_id,
        RequestBody::OffsetCommit(request) => &request.group_id,
        RequestBody::OffsetFetch(request) => &request.group_id,
        RequestBody::OffsetDelete(request) => &request.group_id,
        RequestBody::ConsumerGroupHeartbeat(request) => &request.group_id,
        RequestBody::ShareGroupHeartbeat(request) => &request.group_id,
        RequestBody::AlterShareGroupOffsets(request) => &request.group_id,
        RequestBody::DeleteShareGroupOffsets(request) => &request.group_id,
        _ => return None,
    })
}

fn caller(context: &CallContext) -> Caller {
    Caller {
        client_id: context.client_id.clone().unwrap_or_default(),
        client_host: format!("/{}", context.peer),
    }
}

/// Sends each part to its shard and calls `finish` with the responses, in the same order. The parts
/// are built one at a time, because each may be a copy of the whole request.
fn fan_out<P: TryFrom<ResponseBody>>(
    core: &Arc<Broker>,
    context: &CallContext,
    parts: impl ExactSizeIterator<Item = (Option<i32>, RequestBody)>,
    finish: impl FnOnce(Vec<P>) + Send + 'static,
) {
    let replies = gather(parts.len(), |responses: Vec<ResponseBody>| {
        finish(responses.into_iter().filter_map(|result| result.try_into().ok()).collect());
    });
    let caller = caller(context);
    for ((partition, request), reply) in parts.zip(replies) {
        core.groups.request(partition, &caller, context.api_version, request, reply);
    }
}

/// Sends one request per group and calls `finish` with the responses, in the same order.
fn fan_out_by_group<G, P: TryFrom<ResponseBody>>(
    core: &Arc<Broker>,
    context: &CallContext,
    groups: Vec<G>,
    id: fn(&G) -> &str,
    part: impl Fn(Vec<G>) -> RequestBody,
    finish: impl FnOnce(Vec<P>) + Send + 'static,
) {
    let parts = groups.into_iter().map(|group| {
        let partition = core.groups.partition_of(id(&group));
        (partition, part(vec![group]))
    });
    fan_out(core, context, parts, finish);
}

fn fetch_offsets(
    core: &Arc<Broker>,
    context: &CallContext,
    request: OffsetFetchRequest,
    reply: Responder,
) {
    let require_stable = request.require_stable;
    let part = |groups| OffsetFetchRequest { groups, require_stable, ..Default::default() }.into();
    let id: fn(&OffsetFetchRequestGroup) -> &str = |group| &group.group_id;
    fan_out_by_group(core, context, request.groups, id, part, |parts: Vec<OffsetFetchResponse>| {
        let groups = parts.into_iter().flat_map(|part| part.groups).collect();
        super::respond(reply, OffsetFetchResponse { groups, ..OffsetFetchResponse::default() });
    });
}

fn describe(
    core: &Arc<Broker>,
    context: &CallContext,
    request: DescribeGroupsRequest,
    reply: Responder,
) {
    let include_operations = request.include_authorized_operations;
    let part = |groups| DescribeGroupsRequest { groups, ..Default::default() }.into();
    let finish = move |parts: Vec<DescribeGroupsResponse>| {
        let mut groups: Vec<_> = parts.into_iter().flat_map(|part| part.groups).collect();
        for group in &mut groups {
            group.authorized_operations =
                authorized_operations(include_operations, group.error_code);
        }
        super::respond(reply, DescribeGroupsResponse { groups, ..Default::default() });
    };
    fan_out_by_group(core, context, request.groups, String::as_str, part, finish);
}

fn describe_consumers(
    core: &Arc<Broker>,
    context: &CallContext,
    request: ConsumerGroupDescribeRequest,
    reply: Responder,
) {
    let include_operations = request.include_authorized_operations;
    let part = |group_ids| ConsumerGroupDescribeRequest { group_ids, ..Default::default() }.into();
    let finish = move |parts: Vec<ConsumerGroupDescribeResponse>| {
        let mut groups: Vec<_> = parts.into_iter().flat_map(|part| part.groups).collect();
        for group in &mut groups {
            group.authorized_operations =
                authorized_operations(include_operations, group.error_code);
        }
        super::respond(reply, ConsumerGroupDescribeResponse { groups, ..Default::default() });
    };
    fan_out_by_group(core, context, request.group_ids, String::as_str, part, finish);
}

fn describe_shares(
    core: &Arc<Broker>,
    context: &CallContext,
    request: ShareGroupDescribeRequest,
    reply: Responder,
) {
    let include_operations = request.include_authorized_operations;
    let part = |group_ids| ShareGroupDescribeRequest { group_ids, ..Default::default() }.into();
    let finish = move |parts: Vec<ShareGroupDescribeResponse>| {
        let mut groups: Vec<_> = parts.into_iter().flat_map(|part| part.groups).collect();
        for group in &mut groups {
            group.authorized_operations =
                authorized_operations(include_operations, group.error_code);
        }
        super::respond(reply, ShareGroupDescribeResponse { groups, ..Default::default() });
    };
    fan_out_by_group(core, context, request.group_ids, String::as_str, part, finish);
}

/// A group's authorized operations, if they were requested and the group has no error.
fn authorized_operations(requested: bool, error_code: i16) -> i32 {
    if requested && error_code == 0 { operations::GROUP } else { operations::NOT_REQUESTED }
}

fn delete(
    core: &Arc<Broker>,
    context: &CallContext,
    request: DeleteGroupsRequest,
    reply: Responder,
) {
    // Duplicate group ids are deleted and reported once.
    let mut seen = BTreeSet::new();
    let mut groups = request.groups_names;
    groups.retain(|group| seen.insert(group.clone()));
    let part = |groups_names| DeleteGroupsRequest { groups_names, ..Default::default() }.into();
    fan_out_by_group(
        core,
        context,
        groups,
        String::as_str,
        part,
        |parts: Vec<DeleteGroupsResponse>| {
            let results = parts.into_iter().flat_map(|part| part.results).collect();
            super::respond(reply, DeleteGroupsResponse { results, ..Default::default() });
        },
    );
}

/// Lists the groups of every local shard. A shard that is still loading fails the whole response.
/// One that has lost leadership is skipped, since its new leader lists those groups.
fn list(core: &Arc<Broker>, context: &CallContext, request: &ListGroupsRequest, reply: Responder) {
    let partitions = core.groups.partitions().into_iter();
    let parts = partitions.map(|index| (Some(index), request.clone().into()));
    fan_out(core, context, parts, |parts: Vec<ListGroupsResponse>| {
        let mut joined = ListGroupsResponse::default();
        for part in parts {
            if part.error_code == 0 {
                joined.groups.extend(part.groups);
            } else if part.error_code != ErrorCode::NotCoordinator.code() {
                joined.error_code = part.error_code;
            }
        }
        if joined.error_code != 0 {
            joined.groups.clear();
        }
        super::respond(reply, joined);
    });
}
