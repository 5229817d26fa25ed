//! Maps append errors to client errors and builds error responses.

use protocol::messages::{
    ConsumerGroupHeartbeatResponse, HeartbeatResponse, LeaveGroupResponse, ListGroupsResponse,
    OffsetDeleteResponse, OffsetFetchResponse, ShareGroupHeartbeatResponse,
};
use protocol::{ErrorCode, RequestBody, ResponseBody};

use super::empty_response::empty_response;
use crate::classic::{join_error, sync_error};
use crate::share;

/// The error that a client sees when an append to the coordinator's partition fails with `error`.
pub fn append_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge
        | ErrorCode::RecordListTooLarge
        | ErrorCode::InvalidFetchSize => ErrorCode::UnknownServerError,
        other => other,
    }
}

/// Converts a response into an error response for the same topics or groups. The host uses this
/// when it loses leadership while a response awaits the high watermark.
pub fn fail_response(version: i16, response: ResponseBody, error: ErrorCode) -> ResponseBody {
    let error_code = error.code();
    match response {
        ResponseBody::OffsetCommit(mut response) => {
            for topic in &mut response.topics {
                for partition in &mut topic.partitions {
                    // Preserve partition-specific errors.
                    if partition.error_code == 0 {
                        partition.error_code = error_code;
                    }
                }
            }
            response.into()
        }
        ResponseBody::WriteTxnMarkers(mut response) => {
            let topics = response.markers.iter_mut().flat_map(|marker| &mut marker.topics);
            for partition in topics.flat_map(|topic| &mut topic.partitions) {
                partition.error_code = error_code;
            }
            response.into()
        }
        ResponseBody::TxnOffsetCommit(mut response) => {
            for topic in &mut response.topics {
                for partition in &mut topic.partitions {
                    if partition.error_code == 0 {
                        partition.error_code = error_code;
                    }
                }
            }
            response.into()
        }
        ResponseBody::OffsetFetch(mut response) => {
            for group in &mut response.groups {
                group.topics.clear();
                group.error_code = error_code;
            }
            fail_old_fetch(version, response, error_code).into()
        }
        ResponseBody::OffsetDelete(_) => {
            OffsetDeleteResponse { error_code, ..OffsetDeleteResponse::default() }.into()
        }
        ResponseBody::DeleteGroups(mut response) => {
            for result in &mut response.results {
                result.error_code = error_code;
            }
            response.into()
        }
        ResponseBody::DescribeGroups(mut response) => {
            for group in &mut response.groups {
                *group = protocol::messages::describe_groups_response::DescribedGroup {
                    group_id: std::mem::take(&mut group.group_id),
                    error_code,
                    ..Default::default()
                };
            }
            response.into()
        }
        ResponseBody::ConsumerGroupDescribe(mut response) => {
            for group in &mut response.groups {
                *group = protocol::messages::consumer_group_describe_response::DescribedGroup {
                    group_id: std::mem::take(&mut group.group_id),
                    error_code,
                    ..Default::default()
                };
            }
            response.into()
        }
        ResponseBody::ListGroups(_) => {
            ListGroupsResponse { error_code, ..ListGroupsResponse::default() }.into()
        }
        ResponseBody::JoinGroup(response) => join_error(version, &response.member_id, error).into(),
        ResponseBody::SyncGroup(_) => sync_error(error).into(),
        ResponseBody::Heartbeat(_) => {
            HeartbeatResponse { error_code, ..HeartbeatResponse::default() }.into()
        }
        ResponseBody::LeaveGroup(_) => {
            LeaveGroupResponse { error_code, ..LeaveGroupResponse::default() }.into()
        }
        ResponseBody::ConsumerGroupHeartbeat(_) => {
            let response = ConsumerGroupHeartbeatResponse::default();
            ConsumerGroupHeartbeatResponse { error_code, ..response }.into()
        }
        ResponseBody::ShareGroupHeartbeat(_) => {
            ShareGroupHeartbeatResponse { error_code, ..Default::default() }.into()
        }
        ResponseBody::ShareGroupDescribe(mut response) => {
            for group in &mut response.groups {
                *group = protocol::messages::share_group_describe_response::DescribedGroup {
                    group_id: std::mem::take(&mut group.group_id),
                    error_code,
                    ..Default::default()
                };
            }
            response.into()
        }
        ResponseBody::AlterShareGroupOffsets(_) => share::alter_error(error.into()).into(),
        ResponseBody::DeleteShareGroupOffsets(_) => share::delete_error(error.into()).into(),
        other => other,
    }
}

/// Versions 2 to 7 have a top-level error code. Earlier versions report errors per partition.
fn fail_old_fetch(
    version: i16,
    mut response: OffsetFetchResponse,
    error_code: i16,
) -> OffsetFetchResponse {
    if version >= 8 {
        return response;
    }
    if version >= 2 {
        response.topics.clear();
        response.error_code = error_code;
        return response;
    }
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.error_code = error_code;
        partition.committed_offset = -1;
        partition.committed_leader_epoch = -1;
        partition.metadata = Some(String::new());
    }
    response
}

/// Builds an error response for a group API request, or returns `None` for other APIs. The host
/// uses this when it is not the coordinator or is still loading.
pub fn reject_request(
    version: i16,
    request: &RequestBody,
    error: ErrorCode,
) -> Option<ResponseBody> {
    empty_response(version, request).map(|response| fail_response(version, response, error))
}
