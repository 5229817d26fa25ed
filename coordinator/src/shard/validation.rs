//! Request validation that needs no group state. As in Kafka, it precedes the coordinator check, so
//! every broker rejects an invalid request in the same way.
//!
//! OffsetCommit, OffsetFetch, DescribeGroups and DeleteGroups accept an empty group id, which old
//! consumers used by default.

use std::time::Duration;

use protocol::messages::JoinGroupRequest;
use protocol::{ErrorCode, RequestBody, ResponseBody};

use super::{ShardConfig, Topics, reject_request};
use crate::{consumer, offsets, share};

/// The first SyncGroup version that must name the protocol.
const SYNC_NAMES_PROTOCOL: i16 = 5;

/// Returns the error response to an invalid group request, or `None` if the request should go to
/// its coordinator.
pub fn validate_request(
    config: &ShardConfig,
    topics: &dyn Topics,
    version: i16,
    request: &RequestBody,
) -> Option<ResponseBody> {
    let error = match request {
        RequestBody::ConsumerGroupHeartbeat(heartbeat) => {
            return consumer::validate_heartbeat(config, version, heartbeat).map(Into::into);
        }
        RequestBody::ShareGroupHeartbeat(heartbeat) => {
            return share::validate_heartbeat(heartbeat).map(Into::into);
        }
        RequestBody::TxnOffsetCommit(commit) if commit.group_id.is_empty() => {
            let error = ErrorCode::InvalidGroupId;
            return Some(offsets::reject_txn_commit(topics, version, commit.clone(), error).into());
        }
        RequestBody::SyncGroup(sync)
            if version >= SYNC_NAMES_PROTOCOL
                && (sync.protocol_type.is_none() || sync.protocol_name.is_none()) =>
        {
            ErrorCode::InconsistentGroupProtocol
        }
        _ if lacks_group_id(request) => ErrorCode::InvalidGroupId,
        RequestBody::JoinGroup(join) if !has_valid_session_timeout(config, join) => {
            ErrorCode::InvalidSessionTimeout
        }
        _ => return None,
    };
    reject_request(version, request, error)
}

fn lacks_group_id(request: &RequestBody) -> bool {
    match request {
        RequestBody::JoinGroup(request) => request.group_id.is_empty(),
        RequestBody::SyncGroup(request) => request.group_id.is_empty(),
        RequestBody::Heartbeat(request) => request.group_id.is_empty(),
        RequestBody::LeaveGroup(request) => request.group_id.is_empty(),
        RequestBody::OffsetDelete(request) => request.group_id.is_empty(),
        RequestBody::AlterShareGroupOffsets(request) => request.group_id.is_empty(),
        RequestBody::DeleteShareGroupOffsets(request) => request.group_id.is_empty(),
        // If only some ids are empty, the shard reports those.
        RequestBody::ConsumerGroupDescribe(request) => {
            request.group_ids.iter().all(String::is_empty)
        }
        RequestBody::ShareGroupDescribe(request) => request.group_ids.iter().all(String::is_empty),
        _ => false,
    }
}

fn has_valid_session_timeout(config: &ShardConfig, request: &JoinGroupRequest) -> bool {
    let allowed = config.min_session_timeout..=config.max_session_timeout;
    u64::try_from(request.session_timeout_ms)
        .is_ok_and(|millis| allowed.contains(&Duration::from_millis(millis)))
}
