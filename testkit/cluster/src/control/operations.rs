//! The operations of the control API. Their doc comments become the OpenAPI descriptions.
//!
//! Operations block, and all have the same signature. axum's handler machinery is therefore
//! instantiated once instead of once per route, which keeps the build small.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use utoipa::openapi::HttpMethod;
use utoipa::{OpenApi, Path};

use super::error::ApiError;
use super::requests::{
    ApiRequest, CutRequest, EmptyRequest, LogDirRequest, MessageRequest, NodeRequest,
    ReleaseRequest, SlowRequest, fault_id,
};
use super::responses::{
    ClusterResponse, FailDiskResponse, FaultInfo, FaultList, HealResponse, InjectResponse,
    NodeResponse, ReleaseResponse, RepairDiskResponse,
};
use crate::supervisor::STOP_TIMEOUT;
use crate::{
    Cluster, FaultId, FaultKind, Faults, LinkFilter, Message, NodeId, NodeState, Supervisor,
};

/// The state shared by all requests.
pub(super) struct Api {
    pub cluster: Arc<Mutex<Cluster>>,
    /// Outside the lock, so that faults can be healed while a node is shutting down.
    pub faults: Faults,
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
    cut __path_cut [400, 404],
    slow __path_slow [400, 404],
    hold __path_hold [400, 404],
    drop_messages __path_drop_messages [400, 404],
    release __path_release [400, 404],
    heal __path_heal [400],
    fail_disk __path_fail_disk [400, 404, 409],
    repair_disk __path_repair_disk [400, 404, 409],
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
/// Returns nodes, links and faults, the active controller, topics from the newest committed
/// metadata among the responding nodes, and each replica's own view.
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

/// List active network faults
#[utoipa::path(get, path = "/faults",
    responses((status = OK, description = "Success.", body = FaultList)))]
fn list_faults(api: &Api, _: &ApiRequest) -> ApiResult {
    json(&FaultList::from(api.faults.list()))
}

/// Remove all network faults
///
/// Held messages are delivered. Nodes and disks are not affected.
#[utoipa::path(delete, path = "/faults",
    responses((status = OK, description = "Success.", body = HealResponse)))]
fn delete_faults(api: &Api, request: &ApiRequest) -> ApiResult {
    let EmptyRequest {} = request.json()?;
    json(&HealResponse { ended: api.faults.heal(|_| true) })
}

/// Get a network fault
#[utoipa::path(get, path = "/faults/{id}",
    params(("id" = u64, Path)),
    responses((status = OK, description = "Success.", body = FaultInfo)))]
fn get_fault(api: &Api, request: &ApiRequest) -> ApiResult {
    let id = fault_id(&request.uri)?;
    json(&FaultInfo::from(api.faults.get(id).ok_or_else(|| unknown_fault(id))?))
}

/// Remove a network fault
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
    api.transition(request, "kill", &[NodeState::Runs, NodeState::IsFrozen], Supervisor::kill)
}

/// Shut a node down cleanly
///
/// Moves leadership off the node first, and responds once it has stopped.
#[utoipa::path(post, path = "/faults/stop", request_body = NodeRequest,
    responses((status = OK, description = "Success.", body = NodeResponse)))]
fn stop(api: &Api, request: &ApiRequest) -> ApiResult {
    api.transition(request, "stop", &[NodeState::Runs], |nodes, id| nodes.stop(id, STOP_TIMEOUT))
}

/// Start a node that is down
///
/// Responds immediately. Poll `GET /cluster` to see the node rejoin.
#[utoipa::path(post, path = "/faults/start", request_body = NodeRequest,
    responses((status = OK, description = "Success.", body = NodeResponse)))]
fn start(api: &Api, request: &ApiRequest) -> ApiResult {
    let NodeRequest { node } = request.json()?;
    let dirs = api.cluster.lock().supervisor.log_dirs(node).map_err(ApiError::not_found)?;
    if dirs.iter().all(|dir| Supervisor::is_disk_failed(dir)) {
        return Err(ApiError::conflict(format!(
            "cannot start node {node}: all its log directories have failed; run repair-disk first"
        )));
    }
    api.transition(request, "start", &[NodeState::IsDown, NodeState::HasFailed], Supervisor::start)
}

/// Freeze a node
///
/// Its sockets stay open but it does not respond. Sends SIGSTOP to a child process, or blocks the
/// worker thread of an in-process node.
#[utoipa::path(post, path = "/faults/freeze", request_body = NodeRequest,
    responses((status = OK, description = "Success.", body = NodeResponse)))]
fn freeze(api: &Api, request: &ApiRequest) -> ApiResult {
    api.transition(request, "freeze", &[NodeState::Runs], Supervisor::freeze)
}

/// Resume a frozen node
#[utoipa::path(post, path = "/faults/thaw", request_body = NodeRequest,
    responses((status = OK, description = "Success.", body = NodeResponse)))]
fn thaw(api: &Api, request: &ApiRequest) -> ApiResult {
    api.transition(request, "thaw", &[NodeState::IsFrozen], Supervisor::thaw)
}

/// Partition the network between nodes
///
/// Traffic stops silently. Connections stay open and resume when the fault is removed.
#[utoipa::path(post, path = "/faults/cut", request_body = CutRequest,
    responses((status = OK, description = "Success.", body = InjectResponse)))]
fn cut(api: &Api, request: &ApiRequest) -> ApiResult {
    let CutRequest { from, to, plane, both_ways } = request.json()?;
    api.inject(link_filter(from, to, plane)?, both_ways, FaultKind::Cut)
}

/// Add latency or limit bandwidth between nodes
#[utoipa::path(post, path = "/faults/slow", request_body = SlowRequest,
    responses((status = OK, description = "Success.", body = InjectResponse)))]
fn slow(api: &Api, request: &ApiRequest) -> ApiResult {
    let SlowRequest { from, to, plane, both_ways, latency_ms, bytes_per_second } =
        request.json()?;
    if latency_ms == 0 && bytes_per_second.is_none() {
        return Err(ApiError::bad_request("slow requires latency_ms, bytes_per_second or both"));
    }
    let kind = FaultKind::Slow { latency: Duration::from_millis(latency_ms), bytes_per_second };
    api.inject(link_filter(from, to, plane)?, both_ways, kind)
}

/// Hold messages of one type
///
/// Later messages on the same stream wait too. A connection between brokers is one stream, while
/// each request to a controller has its own. After 8 MiB on a connection, the sender blocks.
#[utoipa::path(post, path = "/faults/hold", request_body = MessageRequest,
    responses((status = OK, description = "Success.", body = InjectResponse)))]
fn hold(api: &Api, request: &ApiRequest) -> ApiResult {
    api.intercept(request, FaultKind::Hold)
}

/// Drop messages of one type
///
/// Dropping a message between brokers closes its connection. Dropping a controller request or
/// response leaves the caller without a response.
#[utoipa::path(post, path = "/faults/drop", request_body = MessageRequest,
    responses((status = OK, description = "Success.", body = InjectResponse)))]
fn drop_messages(api: &Api, request: &ApiRequest) -> ApiResult {
    api.intercept(request, FaultKind::Drop)
}

/// Remove a network fault
///
/// Equivalent to `DELETE /faults/{id}`.
#[utoipa::path(post, path = "/faults/release", request_body = ReleaseRequest,
    responses((status = OK, description = "Success.", body = ReleaseResponse)))]
fn release(api: &Api, request: &ApiRequest) -> ApiResult {
    let ReleaseRequest { id, lost } = request.json()?;
    api.remove(FaultId(id), lost)
}

/// Remove all network faults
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
    let LogDirRequest { node, dir } = request.json()?;
    let mut cluster = api.cluster.lock();
    let path = cluster.log_dir(node, dir).map_err(ApiError::not_found)?;
    let failed = path.display().to_string();
    if !path.is_dir() {
        return Err(ApiError::conflict(format!(
            "{failed} is not a directory; it may have failed already"
        )));
    }
    cluster.fail_disk(node, dir).map_err(ApiError::internal)?;
    json(&FailDiskResponse { node, failed })
}

/// Repair a node's failed log directories
///
/// The node uses them again after its next start.
#[utoipa::path(post, path = "/faults/repair-disk", request_body = NodeRequest,
    responses((status = OK, description = "Success.", body = RepairDiskResponse)))]
fn repair_disk(api: &Api, request: &ApiRequest) -> ApiResult {
    let NodeRequest { node } = request.json()?;
    api.check_node(node)?;
    let repaired = api.cluster.lock().supervisor.repair_disk(node).map_err(ApiError::internal)?;
    if repaired == 0 {
        return Err(ApiError::conflict(format!("node {node} has no failed log directory")));
    }
    json(&RepairDiskResponse { node, repaired })
}

impl Api {
    fn check_node(&self, node: NodeId) -> Result<(), ApiError> {
        self.cluster.lock().supervisor.spec(node).map(|_| ()).map_err(ApiError::not_found)
    }

    /// Applies `action` to the requested node if it is in one of the `allowed` states.
    fn transition(
        &self,
        request: &ApiRequest,
        verb: &str,
        allowed: &[NodeState],
        action: fn(&mut Supervisor, NodeId) -> anyhow::Result<()>,
    ) -> ApiResult {
        let NodeRequest { node } = request.json()?;
        self.check_node(node)?;
        let supervisor = &mut self.cluster.lock().supervisor;
        let state = supervisor.state(node);
        if !allowed.contains(&state) {
            let allowed: Vec<&str> = allowed.iter().map(|state| state.as_str()).collect();
            let (state, allowed) = (state.as_str(), allowed.join(" or "));
            return Err(ApiError::conflict(format!(
                "cannot {verb}: node {node} is {state}, but must be {allowed}"
            )));
        }
        action(supervisor, node)
            .map_err(|error| ApiError::internal(format!("cannot {verb} node {node}: {error:#}")))?;
        json(&NodeResponse { node, state: supervisor.state(node).into() })
    }

    fn intercept(&self, request: &ApiRequest, kind: fn(Message) -> FaultKind) -> ApiResult {
        let MessageRequest { message, from, to, plane } = request.json()?;
        let message = message.parse().map_err(ApiError::bad_request)?;
        self.inject(link_filter(from, to, plane)?, false, kind(message))
    }

    fn inject(&self, filter: LinkFilter, both_ways: bool, kind: FaultKind) -> ApiResult {
        for node in [filter.from, filter.to].into_iter().flatten() {
            self.check_node(node)?;
        }
        let mut filters = vec![filter];
        if both_ways && filter.from != filter.to {
            filters.push(LinkFilter { from: filter.to, to: filter.from, ..filter });
        }
        let mut injected = Vec::new();
        for filter in filters {
            let id = self.faults.add(filter, kind).map_err(ApiError::bad_request)?;
            injected.extend(self.faults.get(id));
        }
        json(&InjectResponse { faults: injected.into() })
    }

    fn remove(&self, id: FaultId, discard: bool) -> ApiResult {
        let fault = if discard { self.faults.end_and_discard(id) } else { self.faults.end(id) };
        json(&ReleaseResponse { ended: fault.ok_or_else(|| unknown_fault(id))?.into() })
    }
}

fn link_filter(
    from: Option<NodeId>,
    to: Option<NodeId>,
    plane: Option<String>,
) -> Result<LinkFilter, ApiError> {
    let plane = plane.map(|plane| plane.parse()).transpose().map_err(ApiError::bad_request)?;
    Ok(LinkFilter { from, to, plane })
}

fn unknown_fault(id: FaultId) -> ApiError {
    ApiError::not_found(format!("no active fault has id {id}"))
}

pub(super) fn json(body: &impl Serialize) -> ApiResult {
    Ok(serde_json::to_string_pretty(body).map_err(ApiError::internal)? + "\n")
}
