//! The released `POST /faults/NAME` routes. Each performs its action, and responds in the form that
//! it had before outcomes. Generated clients depend on the schema names.

use serde::Serialize;
use serde_json::{Map, Value};
use testkit_model::action::ActionSpec;
use testkit_model::snapshot::State;
use testkit_model::{Action, Outcome};
use utoipa::ToSchema;

use super::error::ApiError;
use super::openapi::reference;
use super::operations::{Api, ApiResult, Handler, Operation, delete_faults, json, named_action};
use super::requests::ApiRequest;
use super::responses::{AnyFault, ClientFaultInfo, FaultList, HealResponse, ReleaseResponse};
use crate::FaultId;
use crate::driver::ClusterDriver;
use crate::supervisor::STOP_TIMEOUT;

/// The released names of request schemas, each with an action that has that schema.
const REQUESTS: [(&str, &str); 4] =
    [("OneNode", "kill"), ("OneDirectory", "fail-disk"), ("Named", "hold"), ("Nothing", "heal")];

/// A node's state after an operation.
#[derive(Serialize, ToSchema)]
#[schema(as = NodeState)]
struct NodeResponse {
    node: i32,
    state: State,
}

/// The faults that were injected, one per direction.
#[derive(Serialize, ToSchema)]
#[schema(as = Made)]
struct InjectResponse {
    faults: FaultList,
    /// With `--remote`, a sentence for each node that the faults cover but that is not connected.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    fault_warnings: Vec<String>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = TakenAway)]
struct FailDiskResponse {
    node: i32,
    /// Path of the failed log directory.
    #[serde(rename = "taken_away")]
    failed: String,
}

#[derive(Serialize, ToSchema)]
#[schema(as = GivenBack)]
struct RepairDiskResponse {
    node: i32,
    /// Number of log directories repaired.
    #[serde(rename = "given_back")]
    repaired: usize,
}

pub(super) fn operations() -> Vec<Operation> {
    let with_outcome = "power-loss wipe slow-disk full-disk isolate move-leader rolling-restart \
        lose-records";
    let groups = [
        routes::<NodeResponse>("kill stop start freeze thaw", transition),
        routes::<InjectResponse>("cut slow hold drop", inject),
        routes::<ClientFaultInfo>("client", client_fault),
        routes::<ReleaseResponse>("release", release),
        routes::<HealResponse>("heal", delete_faults),
        routes::<FailDiskResponse>("fail-disk", fail_disk),
        routes::<RepairDiskResponse>("repair-disk", repair_disk),
        routes::<Outcome>(with_outcome, named_action),
    ];
    groups.concat()
}

/// Gives the request schemas of the released routes their released names.
pub(super) fn name_requests(paths: &mut Value, schemas: &mut Map<String, Value>) {
    for (name, action) in REQUESTS {
        let Some(spec) = ActionSpec::find(action) else { continue };
        schemas.insert(name.to_owned(), spec.schema.clone());
        let paths = paths.as_object_mut().into_iter().flatten();
        let released =
            paths.filter(|(it, _)| it.starts_with("/faults/") || *it == "/actions/reset");
        let pointer = "/post/requestBody/content/application~1json/schema";
        let bodies = released.filter_map(|(_, methods)| methods.pointer_mut(pointer));
        bodies.filter(|body| **body == spec.schema).for_each(|body| *body = reference(name));
    }
}

fn routes<R: ToSchema>(names: &str, handler: Handler) -> Vec<Operation> {
    let route = |name: &str| {
        let mut specs = ActionSpec::all().iter();
        let spec = specs.find(|spec| spec.name == name || spec.aliases.contains(&name))?;
        let path = format!("/faults/{name}");
        Some(
            Operation::new::<R>("POST", &path, handler, &spec.description)
                .body(spec.schema.clone()),
        )
    };
    names.split(' ').filter_map(route).collect()
}

fn transition(api: &Api, request: &ApiRequest) -> ApiResult {
    let mut driver = ClusterDriver::shared(&api.cluster).with_stop_timeout(STOP_TIMEOUT);
    let node = api.engine.perform(&mut driver, &request.named_action()?)?.node.unwrap_or_default();
    json(&NodeResponse { node, state: api.cluster.lock().state(node).into() })
}

fn inject(api: &Api, request: &ApiRequest) -> ApiResult {
    let ids = api.perform(&request.named_action()?)?.fault_ids;
    let faults = FaultList(ids.iter().filter_map(|id| api.fault(FaultId(*id)).ok()).collect());
    json(&InjectResponse { faults, fault_warnings: api.faults.undelivered(|id| ids.contains(&id)) })
}

fn client_fault(api: &Api, request: &ApiRequest) -> ApiResult {
    let ids = api.perform(&request.action("client-fault")?)?.fault_ids;
    let mut fault = ids.first().and_then(|id| api.fault(FaultId(*id)).ok());
    if let Some(AnyFault::Client(fault)) = &mut fault {
        api.faults.add_warnings(&mut fault.summary, &ids);
    }
    json(&fault.ok_or_else(|| ApiError::conflict("another request has removed the fault"))?)
}

/// A name can stand for both directions of a link. `ended` is the last one.
fn release(api: &Api, request: &ApiRequest) -> ApiResult {
    let action = request.named_action()?;
    action.validate()?;
    let Action::Release(release) = &action else { unreachable!("the path names the action") };
    let name = release.name.clone().or(release.id.map(|id| id.to_string())).unwrap_or_default();
    let ids = api.engine.fault_ids(&name)?.into_iter();
    let mut others: Vec<_> = ids.filter_map(|id| api.fault(FaultId(id)).ok()).collect();
    api.perform(&action)?;
    json(&others.pop().map(|ended| ReleaseResponse { ended, others }))
}

fn fail_disk(api: &Api, request: &ApiRequest) -> ApiResult {
    let action = request.named_action()?;
    let node = api.perform(&action)?.node.unwrap_or_default();
    let dir = if let Action::FailDisk(fail) = action { fail.dir } else { 0 };
    let path = api.cluster.lock().log_dir(node, dir).map_err(ApiError::internal)?;
    json(&FailDiskResponse { node, failed: path.display().to_string() })
}

/// Unlike the action, this fails if there is nothing to repair.
fn repair_disk(api: &Api, request: &ApiRequest) -> ApiResult {
    let Action::RepairDisk(node) = request.action("repair-disk")? else { unreachable!("by name") };
    let node = api.engine.resolve(&mut ClusterDriver::shared(&api.cluster), &node)?;
    let repaired = api.cluster.lock().supervisor.repair_disk(node).map_err(ApiError::internal)?;
    if repaired == 0 {
        return Err(ApiError::conflict(format!(
            "node {node} has no failed log directory, and its disk is not slow or full"
        )));
    }
    json(&RepairDiskResponse { node, repaired })
}
