//! The operations of the control API. Their doc comments become the OpenAPI descriptions.
//!
//! Operations block, and all have the same signature. axum's handler machinery is therefore
//! instantiated once instead of once per route, which keeps the build small.

use std::sync::Arc;

use parking_lot::Mutex;
use serde::Serialize;
use testkit_model::action::{Cut, Release, Slow};
use testkit_model::{Action, ClientFault, Engine, Outcome};
use utoipa::openapi::HttpMethod;
use utoipa::{OpenApi, Path};

use super::actions::*;
use super::error::ApiError;
use super::requests::{
    ApiRequest, EmptyRequest, LogDirRequest, MessageRequest, NodeRequest, fault_id,
};
use super::responses::{
    AnyFault, ClientFaultInfo, ClusterResponse, FailDiskResponse, FaultList, HealResponse,
    InjectResponse, NodeResponse, ReleaseResponse, RepairDiskResponse,
};
use crate::client_faults::RemovedFault;
use crate::driver::ClusterDriver;
use crate::supervisor::STOP_TIMEOUT;
use crate::{Cluster, FaultId, Faults};

/// The state shared by all requests.
pub(super) struct Api {
    pub cluster: Arc<Mutex<Cluster>>,
    pub faults: Faults,
    pub engine: Engine,
}

/// The JSON body of a successful response, or an error.
pub(super) type ApiResult = Result<String, ApiError>;

/// One method on one path.
#[derive(Clone)]
pub(super) struct Operation {
    pub path: String,
    pub method: &'static str,
    pub handler: fn(&Api, &ApiRequest) -> ApiResult,
    /// The error statuses to document, besides those that any request can get.
    pub errors: &'static [u16],
}

/// Builds the route table and the OpenAPI document from one list, so that they cannot diverge.
macro_rules! operations {
    ($($handler:ident $description:ident $errors:expr,)*) => {
        #[derive(OpenApi)]
        #[openapi(paths($($handler),*), components(schemas(ApiError)))]
        pub(super) struct ApiDoc;

        pub(super) fn all() -> Vec<Operation> {
            vec![$(Operation {
                path: $description::path(),
                method: method_name(&$description::methods()),
                handler: $handler,
                errors: &$errors,
            }),*]
        }
    };
}

// `#[utoipa::path]` generates a `__path_*` type for each handler.
operations! {
    get_cluster __path_get_cluster [400],
    get_openapi __path_get_openapi [],
    list_faults __path_list_faults [],
    delete_faults __path_delete_faults [400],
    get_fault __path_get_fault [404],
    delete_fault __path_delete_fault [400, 404],
    kill __path_kill [400, 404, 409],
    stop __path_stop [400, 404, 409],
    start __path_start [400, 404, 409],
    freeze __path_freeze [400, 404, 409],
    thaw __path_thaw [400, 404, 409],
    cut __path_cut [400, 404, 409],
    slow __path_slow [400, 404, 409],
    hold __path_hold [400, 404, 409],
    drop_messages __path_drop_messages [400, 404, 409],
    client_fault __path_client_fault [400, 404, 409],
    release __path_release [400, 404],
    heal __path_heal [400],
    fail_disk __path_fail_disk [400, 404, 409],
    repair_disk __path_repair_disk [400, 404, 409],
    power_loss __path_power_loss [400, 404, 409],
    wipe __path_wipe [400, 404, 409],
    slow_disk __path_slow_disk [400, 404, 409],
    full_disk __path_full_disk [400, 404, 409],
    isolate __path_isolate [400, 404, 409],
    move_leader __path_move_leader [400, 404, 408, 409],
    rolling_restart __path_rolling_restart [400, 408, 409],
    lose_records __path_lose_records [400, 404, 408, 409],
    any_action __path_any_action [400, 404, 408, 409, 417],
    create_topic __path_create_topic [400, 408, 409],
    set_config __path_set_config [400, 404, 408, 409],
    produce __path_produce [400, 404, 408, 409, 417],
    read_replica __path_read_replica [400, 404, 409],
    reset __path_reset [400, 408, 409],
    wait __path_wait [400, 404, 408],
    expect __path_expect [400, 404, 417],
}

fn method_name(methods: &[HttpMethod]) -> &'static str {
    match methods {
        [HttpMethod::Get] => "GET",
        [HttpMethod::Post] => "POST",
        [HttpMethod::Delete] => "DELETE",
        _ => unreachable!("an operation has exactly one of GET, POST and DELETE"),
    }
}

/// Describe the cluster
///
/// Returns nodes, links and faults, the active controller, its view of the topics, and each
/// replica's own view. Without a quorum, topics come from the newest metadata that a node has.
#[utoipa::path(get, path = "/cluster",
    params(("internal" = Option<bool>, Query, description = "Include internal topics.")),
    responses((status = OK, description = "Success.", body = ClusterResponse)))]
fn get_cluster(api: &Api, request: &ApiRequest) -> ApiResult {
    json(&ClusterResponse::collect(&api.cluster, &api.faults, request.flag("internal")?))
}

/// Get this OpenAPI document
#[utoipa::path(get, path = "/openapi.json",
    responses((status = OK, description = "Success.", body = Object)))]
fn get_openapi(_: &Api, _: &ApiRequest) -> ApiResult {
    json(&super::openapi::document().map_err(ApiError::internal)?)
}

/// List active network and client faults
#[utoipa::path(get, path = "/faults",
    responses((status = OK, description = "Success.", body = FaultList)))]
fn list_faults(api: &Api, _: &ApiRequest) -> ApiResult {
    json(&FaultList::all(&api.faults))
}

/// Remove all network and client faults
///
/// Held messages are delivered. Nodes and disks are not affected.
#[utoipa::path(delete, path = "/faults",
    responses((status = OK, description = "Success.", body = HealResponse)))]
fn delete_faults(api: &Api, request: &ApiRequest) -> ApiResult {
    let EmptyRequest {} = request.json()?;
    json(&HealResponse { ended: api.faults.remove_all().map_err(ApiError::internal)? })
}

/// Get a network or client fault
#[utoipa::path(get, path = "/faults/{id}",
    params(("id" = u64, Path)),
    responses((status = OK, description = "Success.", body = AnyFault)))]
fn get_fault(api: &Api, request: &ApiRequest) -> ApiResult {
    let id = fault_id(&request.uri)?;
    let network = api.faults.get(id).map(AnyFault::from);
    let fault = network.or_else(|| api.faults.client.table.get(id.0).map(AnyFault::from));
    json(&fault.ok_or_else(|| unknown_fault(id))?)
}

/// Remove a network or client fault
///
/// Held messages are delivered in order, unless `lost` is set.
#[utoipa::path(delete, path = "/faults/{id}",
    params(("id" = u64, Path),
        ("lost" = Option<bool>, Query, description = "Discard held messages.")),
    responses((status = OK, description = "Success.", body = ReleaseResponse)))]
fn delete_fault(api: &Api, request: &ApiRequest) -> ApiResult {
    api.remove(fault_id(&request.uri)?, request.flag("lost")?)
}

/// Crash a node
///
/// Sends SIGKILL to a child process, or drops the runtime of an in-process node. Written data
/// survives in the page cache.
#[utoipa::path(post, path = "/faults/kill", request_body = NodeRequest,
    responses((status = OK, description = "Success.", body = NodeResponse)))]
fn kill(api: &Api, request: &ApiRequest) -> ApiResult {
    api.transition(request, "kill")
}

/// Shut a node down cleanly
///
/// Moves leadership off the node first, and responds once it has stopped. Fails after 30 seconds.
#[utoipa::path(post, path = "/faults/stop", request_body = NodeRequest,
    responses((status = OK, description = "Success.", body = NodeResponse)))]
fn stop(api: &Api, request: &ApiRequest) -> ApiResult {
    let mut driver = ClusterDriver::shared(&api.cluster).with_stop_timeout(STOP_TIMEOUT);
    api.node_state(&api.engine.perform(&mut driver, &request.action("stop")?)?)
}

/// Start a node that is down
///
/// Responds immediately. Poll `GET /cluster` to see the node rejoin.
#[utoipa::path(post, path = "/faults/start", request_body = NodeRequest,
    responses((status = OK, description = "Success.", body = NodeResponse)))]
fn start(api: &Api, request: &ApiRequest) -> ApiResult {
    api.transition(request, "start")
}

/// Freeze a node
///
/// Its sockets stay open but it does not respond. Sends SIGSTOP to a child process, or blocks the
/// worker thread of an in-process node.
#[utoipa::path(post, path = "/faults/freeze", request_body = NodeRequest,
    responses((status = OK, description = "Success.", body = NodeResponse)))]
fn freeze(api: &Api, request: &ApiRequest) -> ApiResult {
    api.transition(request, "freeze")
}

/// Resume a frozen node
#[utoipa::path(post, path = "/faults/thaw", request_body = NodeRequest,
    responses((status = OK, description = "Success.", body = NodeResponse)))]
fn thaw(api: &Api, request: &ApiRequest) -> ApiResult {
    api.transition(request, "thaw")
}

/// Partition the network between nodes
///
/// Traffic stops silently. Connections stay open and resume when the fault is removed.
#[utoipa::path(post, path = "/faults/cut", request_body = Cut,
    responses((status = OK, description = "Success.", body = InjectResponse)))]
fn cut(api: &Api, request: &ApiRequest) -> ApiResult {
    api.inject(request, "cut")
}

/// Add latency or limit bandwidth between nodes
#[utoipa::path(post, path = "/faults/slow", request_body = Slow,
    responses((status = OK, description = "Success.", body = InjectResponse)))]
fn slow(api: &Api, request: &ApiRequest) -> ApiResult {
    api.inject(request, "slow")
}

/// Hold messages of one type
///
/// Later messages on the same stream wait too. A connection between brokers is one stream, while
/// each request to a controller has its own. After 8 MiB on a connection, the sender blocks.
#[utoipa::path(post, path = "/faults/hold", request_body = MessageRequest,
    responses((status = OK, description = "Success.", body = InjectResponse)))]
fn hold(api: &Api, request: &ApiRequest) -> ApiResult {
    api.inject(request, "hold")
}

/// Drop messages of one type
///
/// Dropping a message between brokers closes its connection. Dropping a controller request or
/// response leaves the caller without a response.
#[utoipa::path(post, path = "/faults/drop", request_body = MessageRequest,
    responses((status = OK, description = "Success.", body = InjectResponse)))]
fn drop_messages(api: &Api, request: &ApiRequest) -> ApiResult {
    api.inject(request, "drop")
}

/// Inject a fault into client requests
///
/// Responds once every running broker applies it. `GET /faults/{id}` reports its hits.
#[utoipa::path(post, path = "/faults/client", request_body = ClientFault,
    responses((status = OK, description = "Success.", body = ClientFaultInfo)))]
fn client_fault(api: &Api, request: &ApiRequest) -> ApiResult {
    let ids = api.perform(&request.action("client-fault")?)?.fault_ids;
    let fault = ids.first().and_then(|id| api.faults.client.table.get(*id));
    let fault = fault.ok_or_else(|| ApiError::conflict("another request has removed the fault"))?;
    json(&ClientFaultInfo::from(fault))
}

/// Remove a network or client fault
///
/// Equivalent to `DELETE /faults/{id}`.
#[utoipa::path(post, path = "/faults/release", request_body = Release,
    responses((status = OK, description = "Success.", body = ReleaseResponse)))]
fn release(api: &Api, request: &ApiRequest) -> ApiResult {
    let release: Release = request.json()?;
    Action::Release(release.clone()).validate()?;
    let name = release.name.or(release.id.map(|id| id.to_string())).unwrap_or_default();
    // A name can stand for both directions of a link. The response is the last one removed.
    let ids = api.engine.fault_ids(&name)?.into_iter();
    let removed = ids.map(|id| api.remove(FaultId(id), release.lost));
    removed.reduce(|earlier, later| later.or(earlier)).unwrap_or_else(|| json(&()))
}

/// Remove all network and client faults
///
/// Equivalent to `DELETE /faults`.
#[utoipa::path(post, path = "/faults/heal", request_body = EmptyRequest,
    responses((status = OK, description = "Success.", body = HealResponse)))]
fn heal(api: &Api, request: &ApiRequest) -> ApiResult {
    delete_faults(api, request)
}

/// Fail a log directory
///
/// Renames the directory and puts a file at its path. As with an unmounted volume, open files keep
/// working but nothing can be opened, created or renamed. The node notices at its next checkpoint
/// (`replica.high.watermark.checkpoint.interval.ms`) or segment roll, and exits if it has no other
/// log directory.
#[utoipa::path(post, path = "/faults/fail-disk", request_body = LogDirRequest,
    responses((status = OK, description = "Success.", body = FailDiskResponse)))]
fn fail_disk(api: &Api, request: &ApiRequest) -> ApiResult {
    let action = request.action("fail-disk")?;
    let node = api.perform(&action)?.node.unwrap_or_default();
    let dir = if let Action::FailDisk(fail) = action { fail.dir } else { 0 };
    let path = api.cluster.lock().log_dir(node, dir).map_err(ApiError::internal)?;
    json(&FailDiskResponse { node, failed: path.display().to_string() })
}

/// Repair a node's failed, slow or full disk
///
/// The node uses offline log directories again after its next start.
#[utoipa::path(post, path = "/faults/repair-disk", request_body = NodeRequest,
    responses((status = OK, description = "Success.", body = RepairDiskResponse)))]
fn repair_disk(api: &Api, request: &ApiRequest) -> ApiResult {
    let NodeRequest { node } = request.json()?;
    let node = api.engine.resolve(&mut ClusterDriver::shared(&api.cluster), &node)?;
    let repaired = api.cluster.lock().supervisor.repair_disk(node).map_err(ApiError::internal)?;
    if repaired == 0 {
        return Err(ApiError::conflict(format!(
            "node {node} has no failed log directory, and its disk is not slow or full"
        )));
    }
    json(&RepairDiskResponse { node, repaired })
}

impl Api {
    pub(super) fn perform(&self, action: &Action) -> Result<Outcome, ApiError> {
        check_duration(action)?;
        Ok(self.engine.perform(&mut ClusterDriver::shared(&self.cluster), action)?)
    }

    /// Performs a node action, and responds with the node's new state.
    fn transition(&self, request: &ApiRequest, name: &str) -> ApiResult {
        self.node_state(&self.perform(&request.action(name)?)?)
    }

    fn node_state(&self, outcome: &Outcome) -> ApiResult {
        let node = outcome.node.unwrap_or_default();
        json(&NodeResponse { node, state: self.cluster.lock().state(node).into() })
    }

    /// Performs a network action, and responds with the faults that it injected.
    fn inject(&self, request: &ApiRequest, name: &str) -> ApiResult {
        let ids = self.perform(&request.action(name)?)?.fault_ids;
        let faults: Vec<_> = ids.iter().filter_map(|id| self.faults.get(FaultId(*id))).collect();
        json(&InjectResponse { faults: faults.into() })
    }

    fn remove(&self, id: FaultId, discard: bool) -> ApiResult {
        let ended = match self.faults.remove_any(id, discard).map_err(ApiError::internal)? {
            Some(RemovedFault::Network(fault)) => fault.into(),
            Some(RemovedFault::Client(fault)) => (*fault).into(),
            None => return Err(unknown_fault(id)),
        };
        json(&ReleaseResponse { ended })
    }
}

fn unknown_fault(id: FaultId) -> ApiError {
    ApiError::not_found(format!("no active fault has id {id}"))
}

pub(super) fn json(body: &impl Serialize) -> ApiResult {
    Ok(serde_json::to_string_pretty(body).map_err(ApiError::internal)? + "\n")
}
