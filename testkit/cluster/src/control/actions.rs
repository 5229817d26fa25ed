//! The operations that respond with an action's [`Outcome`]. Their doc comments become the OpenAPI
//! descriptions.

use testkit_model::action::{
    CreateTopic, LoseRecords, MoveLeader, Produce, ReadReplica, SetConfig, SlowDisk,
};
use testkit_model::{Action, Condition, Outcome};

use super::error::ApiError;
use super::operations::{Api, ApiResult, json};
use super::requests::{ApiRequest, EmptyRequest, NodeRequest};

/// A longer wait would outlast the connection.
const MAX_WAIT_MS: u64 = 100_000;

pub(super) fn check_duration(action: &Action) -> Result<(), ApiError> {
    let ms = match action {
        Action::Wait(condition) | Action::Expect(condition) => condition.timeout_ms,
        Action::Produce(produce) => produce.timeout_ms,
        Action::Sleep(ms) => Some(*ms),
        _ => None,
    };
    match ms.filter(|ms| *ms > MAX_WAIT_MS) {
        None => Ok(()),
        Some(ms) => Err(ApiError::bad_request(format!(
            "a request cannot wait for {ms} ms; use at most {MAX_WAIT_MS}, and repeat it"
        ))),
    }
}

/// Performs the action that the last segment of the path names.
fn perform(api: &Api, request: &ApiRequest) -> ApiResult {
    let name = request.uri.path().rsplit('/').next().unwrap_or_default();
    json(&api.perform(&request.action(name)?)?)
}

/// Perform any action
///
/// The body has the form of a step in a scenario file, such as `{"kill": "leader:orders"}`.
#[utoipa::path(post, path = "/actions", request_body = Action,
    responses((status = OK, description = "Success.", body = Outcome)))]
pub(super) fn any_action(api: &Api, request: &ApiRequest) -> ApiResult {
    json(&api.perform(&Action::from_json(request.value()?)?)?)
}

/// Cut a node's power
///
/// Crashes the node and discards every write that it has not synced. It stays down until it is
/// started.
#[utoipa::path(post, path = "/faults/power-loss", request_body = NodeRequest,
    responses((status = OK, description = "Success.", body = Outcome)))]
pub(super) fn power_loss(api: &Api, request: &ApiRequest) -> ApiResult {
    perform(api, request)
}

/// Delete a node's data
///
/// Crashes the node and replaces its disk with an empty, healthy one. It stays down until it is
/// started.
#[utoipa::path(post, path = "/faults/wipe", request_body = NodeRequest,
    responses((status = OK, description = "Success.", body = Outcome)))]
pub(super) fn wipe(api: &Api, request: &ApiRequest) -> ApiResult {
    perform(api, request)
}

/// Delay each sync of a node's disk
#[utoipa::path(post, path = "/faults/slow-disk", request_body = SlowDisk,
    responses((status = OK, description = "Success.", body = Outcome)))]
pub(super) fn slow_disk(api: &Api, request: &ApiRequest) -> ApiResult {
    perform(api, request)
}

/// Fail a node's writes for lack of space
///
/// A failed write takes its log directory offline, and the node exits when it has none left.
#[utoipa::path(post, path = "/faults/full-disk", request_body = NodeRequest,
    responses((status = OK, description = "Success.", body = Outcome)))]
pub(super) fn full_disk(api: &Api, request: &ApiRequest) -> ApiResult {
    perform(api, request)
}

/// Partition a node from all other nodes
///
/// Covers both planes. Clients can still reach the node.
#[utoipa::path(post, path = "/faults/isolate", request_body = NodeRequest,
    responses((status = OK, description = "Success.", body = Outcome)))]
pub(super) fn isolate(api: &Api, request: &ApiRequest) -> ApiResult {
    perform(api, request)
}

/// Move a partition's leadership
///
/// Responds once the new leader is serving. The replica list is unchanged.
#[utoipa::path(post, path = "/faults/move-leader", request_body = MoveLeader,
    responses((status = OK, description = "Success.", body = Outcome)))]
pub(super) fn move_leader(api: &Api, request: &ApiRequest) -> ApiResult {
    perform(api, request)
}

/// Restart the brokers one at a time
///
/// Each broker shuts down cleanly, and rejoins its ISRs before the next one stops.
#[utoipa::path(post, path = "/faults/rolling-restart", request_body = EmptyRequest,
    responses((status = OK, description = "Success.", body = Outcome)))]
pub(super) fn rolling_restart(api: &Api, request: &ApiRequest) -> ApiResult {
    perform(api, request)
}

/// Make a partition lose its last records
///
/// Elects a replica without them in an unclean election, and responds once the other replicas
/// have truncated and rejoined the ISR.
#[utoipa::path(post, path = "/faults/lose-records", request_body = LoseRecords,
    responses((status = OK, description = "Success.", body = Outcome)))]
pub(super) fn lose_records(api: &Api, request: &ApiRequest) -> ApiResult {
    perform(api, request)
}

/// Create a topic
///
/// Responds once every partition has a leader that is serving.
#[utoipa::path(post, path = "/actions/create-topic", request_body = CreateTopic,
    responses((status = OK, description = "Success.", body = Outcome)))]
pub(super) fn create_topic(api: &Api, request: &ApiRequest) -> ApiResult {
    perform(api, request)
}

/// Change a topic's configuration
#[utoipa::path(post, path = "/actions/set-config", request_body = SetConfig,
    responses((status = OK, description = "Success.", body = Outcome)))]
pub(super) fn set_config(api: &Api, request: &ApiRequest) -> ApiResult {
    perform(api, request)
}

/// Produce one batch
///
/// The batch is sent once, and client faults apply to it.
#[utoipa::path(post, path = "/actions/produce", request_body = Produce,
    responses((status = OK, description = "Success.", body = Outcome)))]
pub(super) fn produce(api: &Api, request: &ApiRequest) -> ApiResult {
    perform(api, request)
}

/// Read one replica's log
///
/// Includes uncommitted records. The node may be down.
#[utoipa::path(post, path = "/actions/read-replica", request_body = ReadReplica,
    responses((status = OK, description = "Success.", body = Outcome)))]
pub(super) fn read_replica(api: &Api, request: &ApiRequest) -> ApiResult {
    perform(api, request)
}

/// Reset the cluster
///
/// Removes all faults, starts all nodes, and deletes all topics, groups and transactions.
#[utoipa::path(post, path = "/actions/reset", request_body = EmptyRequest,
    responses((status = OK, description = "Success.", body = Outcome)))]
pub(super) fn reset(api: &Api, request: &ApiRequest) -> ApiResult {
    perform(api, request)
}

/// Wait until a condition holds
///
/// The default timeout is 60 seconds, and the longest is 100.
#[utoipa::path(post, path = "/actions/wait", request_body = Condition,
    responses((status = OK, description = "Success.", body = Outcome)))]
pub(super) fn wait(api: &Api, request: &ApiRequest) -> ApiResult {
    perform(api, request)
}

/// Check that a condition holds
#[utoipa::path(post, path = "/actions/expect", request_body = Condition,
    responses((status = OK, description = "Success.", body = Outcome)))]
pub(super) fn expect(api: &Api, request: &ApiRequest) -> ApiResult {
    perform(api, request)
}
