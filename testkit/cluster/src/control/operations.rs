//! The operations of the control API. Those that perform an action come from the table of actions.
//!
//! Operations block, and all have the same signature. axum's handler machinery is therefore
//! instantiated once instead of once per route, which keeps the build small.

use std::sync::Arc;

use parking_lot::Mutex;
use serde::Serialize;
use serde_json::Value;
use testkit_model::action::ActionSpec;
use testkit_model::{Action, Engine, Outcome};
use utoipa::ToSchema;

use super::error::ApiError;
use super::openapi::{self, Schemas};
use super::requests::{ApiRequest, fault_id};
use super::responses::{
    AnyFault, ClusterResponse, FaultList, HealResponse, ProgressList, ReleaseResponse,
};
use crate::client_faults::RemovedFault;
use crate::driver::ClusterDriver;
use crate::{Cluster, FaultId, Faults};

/// A longer wait would outlast the connection.
const MAX_WAIT_MS: u64 = 100_000;

/// The state shared by all requests.
pub(super) struct Api {
    pub cluster: Arc<Mutex<Cluster>>,
    pub faults: Faults,
    pub engine: Engine,
}

/// The JSON body of a successful response, or an error.
pub(super) type ApiResult = Result<String, ApiError>;

pub(super) type Handler = fn(&Api, &ApiRequest) -> ApiResult;

/// One method on one path. The router and the OpenAPI document read the same list of them.
#[derive(Clone)]
pub(super) struct Operation {
    pub method: &'static str,
    pub path: String,
    pub handler: Handler,
    /// A summary, and optionally more paragraphs.
    pub description: &'static str,
    /// The name, JSON type and description of a query parameter.
    pub query: Option<(&'static str, &'static str, &'static str)>,
    /// The schema of the request body.
    pub body: Option<Value>,
    /// Defines the schema of the response, and returns a reference to it.
    pub response: fn(&mut Schemas) -> Value,
}

impl Operation {
    /// An operation that responds with an `R`.
    pub fn new<R: ToSchema>(
        method: &'static str,
        path: &str,
        handler: Handler,
        description: &'static str,
    ) -> Self {
        let (path, response) = (path.to_owned(), openapi::define::<R>);
        Self { method, path, handler, description, query: None, body: None, response }
    }

    fn flag(self, name: &'static str, description: &'static str) -> Self {
        Self { query: Some((name, "boolean", description)), ..self }
    }

    pub fn body(self, schema: Value) -> Self {
        Self { body: Some(schema), ..self }
    }
}

/// Operations on the same path are adjacent.
pub(super) fn all() -> Vec<Operation> {
    let cluster = "Describes the cluster.\n\nReturns nodes, links and faults, the active \
        controller, its view of the topics, and each replica's own view. Without a quorum, topics \
        come from the newest metadata that a node has.";
    let heal = "Removes all network and client faults, and delivers held messages.";
    let any = "Performs any action.\n\nThe body has the form of a step in a scenario file, such \
        as `{\"kill\": \"leader:orders\"}`.";
    let progress = "Lists the actions in progress, with what each is waiting for.";
    let mut all = vec![
        Operation::new::<ClusterResponse>("GET", "/cluster", get_cluster, cluster)
            .flag("internal", "Include internal topics."),
        Operation::new::<Value>("GET", "/openapi.json", get_openapi, "Returns this document."),
        Operation::new::<FaultList>("GET", "/faults", list, "Lists network and client faults."),
        Operation::new::<HealResponse>("DELETE", "/faults", delete_faults, heal),
        Operation::new::<AnyFault>("GET", "/faults/{id}", get_fault, "Returns one fault."),
        Operation::new::<ReleaseResponse>("DELETE", "/faults/{id}", remove, "Removes one fault.")
            .flag("lost", "Discard held messages instead of delivering them."),
        Operation::new::<ProgressList>("GET", "/actions", in_progress, progress),
        Operation::new::<Outcome>("POST", "/actions", any_action, any)
            .body(openapi::reference("Action")),
    ];
    all.extend(ActionSpec::all().iter().map(|spec| {
        let path = format!("/actions/{}", spec.name);
        Operation::new::<Outcome>("POST", &path, named_action, &spec.description)
            .body(spec.schema.clone())
    }));
    all.extend(super::journal::operations());
    all.extend(super::compat::operations());
    all
}

fn get_cluster(api: &Api, request: &ApiRequest) -> ApiResult {
    json(&ClusterResponse::collect(&api.cluster, &api.faults, request.flag("internal")?))
}

fn get_openapi(_: &Api, _: &ApiRequest) -> ApiResult {
    json(&openapi::document())
}

fn list(api: &Api, _: &ApiRequest) -> ApiResult {
    json(&FaultList::all(&api.faults))
}

pub(super) fn delete_faults(api: &Api, request: &ApiRequest) -> ApiResult {
    let (heal, ended) = (request.action("heal")?, FaultList::all(&api.faults).0.len());
    api.perform(&heal)?;
    json(&HealResponse { ended })
}

fn get_fault(api: &Api, request: &ApiRequest) -> ApiResult {
    json(&api.fault(fault_id(&request.uri)?)?)
}

/// Unlike `release`, this reads the fault's counts in the step that removes it, so they are final.
fn remove(api: &Api, request: &ApiRequest) -> ApiResult {
    let (id, discard) = (fault_id(&request.uri)?, request.flag("lost")?);
    let ended = match api.faults.remove_any(id, discard).map_err(ApiError::internal)? {
        Some(RemovedFault::Network(fault)) => fault.into(),
        Some(RemovedFault::Client(fault)) => (*fault).into(),
        None => return Err(unknown_fault(id)),
    };
    json(&ReleaseResponse { ended, others: Vec::new() })
}

fn in_progress(api: &Api, _: &ApiRequest) -> ApiResult {
    json(&ProgressList(api.engine.in_progress()))
}

fn any_action(api: &Api, request: &ApiRequest) -> ApiResult {
    json(&api.perform(&Action::from_json(request.value()?)?)?)
}

/// Performs the action that the last segment of the path names.
pub(super) fn named_action(api: &Api, request: &ApiRequest) -> ApiResult {
    json(&api.perform(&request.named_action()?)?)
}

impl Api {
    pub fn perform(&self, action: &Action) -> Result<Outcome, ApiError> {
        let arguments = action.arguments();
        let wait = arguments.get("timeout_ms").or(arguments.get("duration_ms"));
        if let Some(ms) = wait.and_then(Value::as_u64).filter(|ms| *ms > MAX_WAIT_MS) {
            return Err(ApiError::bad_request(format!(
                "a request cannot wait for {ms} ms; use at most {MAX_WAIT_MS}, and repeat it"
            )));
        }
        let mut outcome = self.engine.perform(&mut ClusterDriver::shared(&self.cluster), action)?;
        self.faults.add_warnings(&mut outcome.summary, &outcome.fault_ids);
        Ok(outcome)
    }

    pub fn fault(&self, id: FaultId) -> Result<AnyFault, ApiError> {
        let network = self.faults.find(id).map(AnyFault::from);
        let fault = network.or_else(|| self.faults.client.table.get(id.0).map(AnyFault::from));
        fault.ok_or_else(|| unknown_fault(id))
    }
}

fn unknown_fault(id: FaultId) -> ApiError {
    ApiError::not_found(format!("no active fault has id {id}"))
}

pub(super) fn json(body: &impl Serialize) -> ApiResult {
    Ok(serde_json::to_string_pretty(body).map_err(ApiError::internal)? + "\n")
}
