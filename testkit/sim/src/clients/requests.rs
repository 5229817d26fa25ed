//! Requests shared by the simulated clients (FindCoordinator, OffsetFetch, OffsetCommit).

use std::collections::BTreeMap;

use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::{
    FindCoordinatorResponse, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest,
    OffsetFetchResponse,
};
use protocol::{ErrorCode, NodeId};
use testkit_checker::invariants::GroupEvent;
use testkit_client::{CoordinatorType, find_coordinator_request};

use super::{Effect, REQUEST_TIMEOUT};

const FIND_VERSION: i16 = 4;
const COMMIT_VERSION: i16 = 9;
const FETCH_VERSION: i16 = 9;

/// The group member sending an offset request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Caller<'a> {
    pub(super) group: &'a str,
    pub(super) topic: &'a str,
    pub(super) member_id: &'a str,
    pub(super) instance_id: Option<&'a str>,
    /// Generation id (classic) or member epoch (KIP-848).
    pub(super) epoch: i32,
}

pub(super) fn find(to: NodeId, key_type: CoordinatorType, key: &str) -> Effect {
    let request = find_coordinator_request(key_type, key);
    Effect::Send { to, version: FIND_VERSION, body: request.into(), timeout: REQUEST_TIMEOUT }
}

pub(super) fn found(response: &FindCoordinatorResponse) -> Option<NodeId> {
    let found = response.coordinators.first().filter(|found| found.error_code == 0);
    found.map(|found| NodeId(found.node_id))
}

/// KIP-848 members set `sends_epoch`, so that the coordinator rejects a stale member epoch.
pub(super) fn fetch(
    to: NodeId,
    caller: Caller<'_>,
    partitions: impl Iterator<Item = i32>,
    sends_epoch: bool,
) -> Effect {
    let topic = OffsetFetchRequestTopics {
        name: caller.topic.to_owned(),
        partition_indexes: partitions.collect(),
        ..OffsetFetchRequestTopics::default()
    };
    let group = OffsetFetchRequestGroup {
        group_id: caller.group.to_owned(),
        member_id: sends_epoch.then(|| caller.member_id.to_owned()),
        member_epoch: if sends_epoch { caller.epoch } else { -1 },
        topics: Some(vec![topic]),
        ..OffsetFetchRequestGroup::default()
    };
    let request = OffsetFetchRequest { groups: vec![group], ..OffsetFetchRequest::default() };
    Effect::Send { to, version: FETCH_VERSION, body: request.into(), timeout: REQUEST_TIMEOUT }
}

/// Stores the fetched offsets in `owned`. `at_least` holds the offsets already acknowledged when
/// the request was sent.
pub(super) fn fetched(
    owned: &mut BTreeMap<i32, Option<i64>>,
    at_least: &BTreeMap<i32, i64>,
    responder: Option<NodeId>,
    response: &OffsetFetchResponse,
) -> Result<Vec<Effect>, ErrorCode> {
    let group = response.groups.first().ok_or(ErrorCode::UnknownServerError)?;
    let error = ErrorCode::from_code(group.error_code);
    if error != ErrorCode::None {
        return Err(error);
    }
    let mut effects = Vec::new();
    for result in group.topics.iter().flat_map(|topic| &topic.partitions) {
        let (partition, offset) = (result.partition_index, result.committed_offset);
        if let Some(known) = owned.get_mut(&partition) {
            *known = Some(known.unwrap_or(-1).max(offset));
        }
        let at_least = at_least.get(&partition).copied().unwrap_or(-1);
        effects.push(Effect::GroupRead(
            responder,
            GroupEvent::Fetched { partition, offset, at_least },
        ));
    }
    Ok(effects)
}

pub(super) fn commit(to: NodeId, caller: Caller<'_>, offsets: &BTreeMap<i32, i64>) -> Effect {
    let partitions = offsets.iter().map(|(partition, offset)| OffsetCommitRequestPartition {
        partition_index: *partition,
        committed_offset: *offset,
        committed_leader_epoch: -1,
        ..OffsetCommitRequestPartition::default()
    });
    let request = OffsetCommitRequest {
        group_id: caller.group.to_owned(),
        generation_id_or_member_epoch: caller.epoch,
        member_id: caller.member_id.to_owned(),
        group_instance_id: caller.instance_id.map(str::to_owned),
        topics: vec![OffsetCommitRequestTopic {
            name: caller.topic.to_owned(),
            partitions: partitions.collect(),
            ..OffsetCommitRequestTopic::default()
        }],
        ..OffsetCommitRequest::default()
    };
    Effect::Send { to, version: COMMIT_VERSION, body: request.into(), timeout: REQUEST_TIMEOUT }
}

/// The error code of each partition in an OffsetCommit response.
pub(super) fn committed(
    response: &OffsetCommitResponse,
) -> impl Iterator<Item = (i32, ErrorCode)> + '_ {
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|result| (result.partition_index, ErrorCode::from_code(result.error_code)))
}
