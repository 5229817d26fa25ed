//! AlterConfigs and IncrementalAlterConfigs (KIP-339). Runs the checks that need this broker's
//! state and forwards the rest to the controller.
//!
//! | resource | handled locally |
//! |---|---|
//! | logger | everything, see [`super::loggers`]; AlterConfigs is rejected, as it would replace all levels |
//! | broker by id | the id must be this broker's |
//! | broker by id | the listeners must be able to load the keys and certificates |
//! | broker by id, or cluster default | limits on resizing a thread pool from its current size |
//! | broker by id, or cluster default | the local retention must be within the total retention |
//!
//! Results keep the request order. As in Kafka, a rejected broker resource gets `INVALID_REQUEST`.

use std::collections::BTreeSet;
use std::sync::Arc;

use controller::ConfigResourceType;
use controller::config::{ConfigCatalogue, THREAD_COUNTS, check_thread_count};
use controller::image::ConfigMap;
use controller::internal::check_local_retention;
use protocol::messages::alter_configs_response::AlterConfigsResourceResponse as AlterResult;
use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse as IncrementalResult;
use protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use protocol::{ErrorCode, ResponseBody};

use super::forward::to_controller;
use crate::core::reply::{Outcome, Responder};
use crate::core::settings::broker_layers;
use crate::core::{Broker, CallContext};

const LOGGERS_UNSUPPORTED: &str =
    "AlterConfigs cannot change log levels; use IncrementalAlterConfigs";
/// Kafka's operation codes are 0 (set), 1 (delete), 2 (append) and 3 (subtract).
pub(super) const SET: i8 = 0;
pub(super) const DELETE: i8 = 1;
const LAST_OPERATION: i8 = 3;

/// The changes requested for one resource.
struct ResourceChange<'a> {
    kind: i8,
    name: &'a str,
    ops: Vec<ConfigOp<'a>>,
    /// Whether keys absent from the request are removed.
    replaces: bool,
}

/// An operation on one config key.
pub(super) struct ConfigOp<'a> {
    pub(super) key: &'a str,
    pub(super) operation: i8,
    pub(super) value: Option<&'a str>,
}

/// The result for a resource that is not forwarded.
type LocalResult = Result<(), (ErrorCode, String)>;

pub(super) fn handle(
    core: &Arc<Broker>,
    context: &CallContext,
    mut request: AlterConfigsRequest,
    reply: Responder,
) {
    let requested = request.resources.iter().map(|resource| ResourceChange {
        kind: resource.resource_type,
        name: &resource.resource_name,
        replaces: true,
        ops: resource
            .configs
            .iter()
            .map(|config| ConfigOp {
                key: &config.name,
                operation: SET,
                value: config.value.as_deref(),
            })
            .collect(),
    });
    let refuse =
        |_: &ResourceChange<'_>| Err((ErrorCode::InvalidRequest, LOGGERS_UNSUPPORTED.to_owned()));
    let local_results = preprocess(core, &requested.collect::<Vec<_>>(), refuse);
    let slots =
        take_local_results(&mut request.resources, local_results, |resource, local| AlterResult {
            error_code: local.as_ref().err().map_or(0, |(code, _)| code.code()),
            error_message: local.err().map(|(_, message)| message),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            ..AlterResult::default()
        });
    if request.resources.is_empty() && !slots.is_empty() {
        let responses = slots.into_iter().flatten().collect();
        let response = AlterConfigsResponse { responses, ..AlterConfigsResponse::default() };
        return super::respond(reply, response);
    }
    let merged: Responder = Box::new(move |outcome| {
        reply(match outcome {
            Outcome::Response(ResponseBody::AlterConfigs(mut response)) => {
                response.responses = merge(slots, response.responses);
                Outcome::Response(response.into())
            }
            other => other,
        });
    });
    to_controller(core, context, request.into(), merged);
}

pub(super) fn handle_incremental(
    core: &Arc<Broker>,
    context: &CallContext,
    mut request: IncrementalAlterConfigsRequest,
    reply: Responder,
) {
    let requested = request.resources.iter().map(|resource| ResourceChange {
        kind: resource.resource_type,
        name: &resource.resource_name,
        replaces: false,
        ops: resource
            .configs
            .iter()
            .map(|config| ConfigOp {
                key: &config.name,
                operation: config.config_operation,
                value: config.value.as_deref(),
            })
            .collect(),
    });
    let (node, validate_only) = (core.node.get(), request.validate_only);
    let loggers = |requested: &ResourceChange<'_>| {
        super::loggers::alter(node, requested.name, &requested.ops, validate_only)
    };
    let local_results = preprocess(core, &requested.collect::<Vec<_>>(), loggers);
    let slots = take_local_results(&mut request.resources, local_results, |resource, local| {
        IncrementalResult {
            error_code: local.as_ref().err().map_or(0, |(code, _)| code.code()),
            error_message: local.err().map(|(_, message)| message),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            ..IncrementalResult::default()
        }
    });
    if request.resources.is_empty() && !slots.is_empty() {
        let responses = slots.into_iter().flatten().collect();
        let response = IncrementalAlterConfigsResponse {
            responses,
            ..IncrementalAlterConfigsResponse::default()
        };
        return super::respond(reply, response);
    }
    let merged: Responder = Box::new(move |outcome| {
        reply(match outcome {
            Outcome::Response(ResponseBody::IncrementalAlterConfigs(mut response)) => {
                response.responses = merge(slots, response.responses);
                Outcome::Response(response.into())
            }
            other => other,
        });
    });
    to_controller(core, context, request.into(), merged);
}

/// Removes locally handled resources from the request. Returns one slot per original resource,
/// empty for those still to be forwarded.
fn take_local_results<T, R>(
    resources: &mut Vec<T>,
    local_results: Vec<Option<LocalResult>>,
    result: impl Fn(&T, LocalResult) -> R,
) -> Vec<Option<R>> {
    let each = local_results.into_iter().zip(&*resources);
    let slots: Vec<Option<R>> =
        each.map(|(local, resource)| local.map(|local| result(resource, local))).collect();
    let mut slot = slots.iter();
    resources.retain(|_| slot.next().is_some_and(Option::is_none));
    slots
}

/// Returns each resource's local result, or `None` if it must go to the controller.
fn preprocess(
    core: &Broker,
    requested: &[ResourceChange<'_>],
    loggers: impl Fn(&ResourceChange<'_>) -> LocalResult,
) -> Vec<Option<LocalResult>> {
    let mut seen = BTreeSet::new();
    let keys = requested.iter().map(|resource| (resource.kind, resource.name));
    let repeated: BTreeSet<(i8, &str)> = keys.filter(|key| !seen.insert(*key)).collect();
    let results = requested.iter().map(|resource| {
        if repeated.contains(&(resource.kind, resource.name)) {
            return None;
        }
        match ConfigResourceType::from_code(resource.kind) {
            Some(ConfigResourceType::BrokerLogger) => Some(loggers(resource)),
            Some(ConfigResourceType::Broker) => {
                let rejection = validate_broker(core, resource).err()?;
                Some(Err((ErrorCode::InvalidRequest, rejection)))
            }
            _ => None,
        }
    });
    results.collect()
}

fn validate_broker(core: &Broker, resource: &ResourceChange<'_>) -> Result<(), String> {
    let keys: BTreeSet<&str> = resource.ops.iter().map(|op| op.key).collect();
    let lacks_value = |op: &ConfigOp<'_>| op.operation != DELETE && op.value.is_none();
    if keys.len() < resource.ops.len() || resource.ops.iter().any(lacks_value) {
        // The controller rejects duplicate keys and missing values for every resource type.
        return Ok(());
    }
    if !resource.name.is_empty() {
        let id: i32 = resource
            .name
            .parse()
            .map_err(|_| format!("Node id must be an integer, but it is: {}", resource.name))?;
        let own = core.node.get();
        if id != own {
            return Err(format!("Unexpected broker id, expected {own}, but received {id}"));
        }
    }
    for op in &resource.ops {
        if !(SET..=LAST_OPERATION).contains(&op.operation) {
            return Err(format!("Unknown operations type {}", op.operation));
        }
        if let (SET, Some(value)) = (op.operation, op.value) {
            validate_thread_count(core, op.key, value)?;
            crate::config::reject_controller_limit(core.replicas.static_configs(), op.key)?;
        }
    }
    validate_outcome(core, resource)
}

/// Rejects a local retention above the total one, and keys and certificates that this broker's
/// listeners cannot use. Reads their files.
fn validate_outcome(core: &Broker, resource: &ResourceChange<'_>) -> Result<(), String> {
    let (metadata, is_default) = (core.metadata(), resource.name.is_empty());
    let mut layers = broker_layers(&metadata.image, core.node, core.replicas.static_configs());
    let layer = if is_default { &mut layers.dynamic_default } else { &mut layers.dynamic_broker };
    let current = *layer;
    let mut after = current.filter(|_| !resource.replaces).cloned().unwrap_or_default();
    let mut changed: Vec<&str> = resource.ops.iter().map(|op| op.key).collect();
    for op in &resource.ops {
        match (op.operation, op.value) {
            (SET, Some(value)) => after.insert(op.key.to_owned(), value.to_owned()),
            (DELETE, _) => after.remove(op.key),
            // These configs are not lists, so the controller rejects append and subtract.
            _ => continue,
        };
    }
    if resource.replaces {
        changed.extend(current.into_iter().flat_map(ConfigMap::keys).map(String::as_str));
    }
    *layer = Some(&after);
    if changed.iter().any(|key| key.starts_with("log.") && key.contains(".retention.")) {
        check_local_retention(&layers, None, "log.").map_err(|error| error.to_string())?;
    }
    if is_default { Ok(()) } else { core.host.certificates.check(&after, &changed) }
}

/// Checks a thread pool resize. Non-numeric values are left to the controller's type check.
fn validate_thread_count(core: &Broker, key: &str, value: &str) -> Result<(), String> {
    if !THREAD_COUNTS.contains(&key) {
        return Ok(());
    }
    let requested = ConfigCatalogue::broker().get(key).and_then(|def| def.validate(value).ok());
    let requested = requested.and_then(|requested| requested.as_i64());
    let current = core.config_value(key).and_then(|current| current.trim().parse().ok());
    match (requested, current) {
        (Some(requested), Some(current)) => {
            check_thread_count(key, requested, current).map_err(|error| error.to_string())
        }
        _ => Ok(()),
    }
}

/// Fills the empty slots with the controller's results, in order.
fn merge<T>(slots: Vec<Option<T>>, results: Vec<T>) -> Vec<T> {
    let mut results = results.into_iter();
    let mut merged: Vec<T> =
        slots.into_iter().filter_map(|slot| slot.or_else(|| results.next())).collect();
    merged.extend(results);
    merged
}

#[cfg(test)]
mod tests {
    use protocol::messages::alter_configs_request::AlterConfigsResource as PlainResource;
    use protocol::messages::incremental_alter_configs_request::{
        AlterConfigsResource, AlterableConfig,
    };
    use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
    use protocol::{ErrorCode, RequestBody};

    use super::*;
    use crate::handlers::testing::{TestBroker, UNUSABLE, response_of};

    const BROKER: i8 = 4;

    /// Sends one broker config operation. Returns the error message, or `None` if it was forwarded.
    fn rejection(
        broker: &TestBroker,
        name: &str,
        key: &str,
        operation: i8,
        value: &str,
    ) -> Option<String> {
        let config = AlterableConfig {
            name: key.to_owned(),
            config_operation: operation,
            value: Some(value.to_owned()),
            ..AlterableConfig::default()
        };
        let resource = AlterConfigsResource {
            resource_type: BROKER,
            resource_name: name.to_owned(),
            configs: vec![config],
            ..AlterConfigsResource::default()
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![resource],
            ..IncrementalAlterConfigsRequest::default()
        };
        let inbox = broker.send(1, request);
        if !broker.calls().is_empty() {
            return None;
        }
        let response = response_of::<IncrementalAlterConfigsRequest>(&inbox, 1).responses.remove(0);
        assert_eq!(response.error_code, ErrorCode::InvalidRequest.code());
        response.error_message
    }

    /// Measured on Kafka 4.4.0.
    #[test]
    fn accepts_only_own_id_or_cluster_default() {
        let broker = TestBroker::new();
        for accepted in ["1", "01", "+1", ""] {
            assert_eq!(
                rejection(&broker, accepted, "log.retention.ms", 0, "9"),
                None,
                "{accepted:?}"
            );
        }
        for (name, message) in [
            ("2", "Unexpected broker id, expected 1, but received 2"),
            ("99", "Unexpected broker id, expected 1, but received 99"),
            ("-1", "Unexpected broker id, expected 1, but received -1"),
            ("x", "Node id must be an integer, but it is: x"),
        ] {
            let refused = rejection(&broker, name, "log.retention.ms", 0, "9");
            assert_eq!(refused.as_deref(), Some(message));
        }
    }

    /// Measured on Kafka 4.4.0: from 8 threads to 4 .. 16, from 3 to 1 .. 6.
    #[test]
    fn thread_pool_may_at_most_halve_or_double() {
        let broker = TestBroker::new();
        let accepts =
            |name: &str, key: &str, value: &str| rejection(&broker, name, key, 0, value).is_none();
        for name in ["", "1"] {
            for (key, allowed, refused) in [
                ("num.io.threads", ["4", "16"], ["3", "17"]),
                ("num.network.threads", ["1", "6"], ["7", "100"]),
                ("log.cleaner.threads", ["1", "2"], ["0", "3"]),
                ("background.threads", ["5", "20"], ["4", "21"]),
            ] {
                assert!(allowed.iter().all(|value| accepts(name, key, value)), "{key}");
                assert!(!refused.iter().any(|value| accepts(name, key, value)), "{key}");
            }
        }
        // The controller rejects non-numeric and out-of-range values.
        assert!(accepts("1", "num.io.threads", "x") && accepts("1", "num.io.threads", "0"));
        broker.set_config(i32::from(BROKER), "1", "num.io.threads", "16");
        assert_eq!(rejection(&broker, "1", "num.io.threads", 0, "32"), None);
    }

    #[test]
    fn target_broker_rejects_unusable_certificates() {
        let broker = TestBroker::new();
        let key = "listener.name.ssl.ssl.keystore.location";
        let refused = rejection(&broker, "1", key, SET, UNUSABLE).expect("refused");
        assert!(refused.contains(key) && refused.contains(UNUSABLE), "{refused}");
        assert_eq!(rejection(&broker, "1", key, SET, "/good.pem"), None);
        // The check sees the resulting config: unchanged keys are included, deleted keys are not.
        broker.set_config(i32::from(BROKER), "1", key, UNUSABLE);
        assert!(rejection(&broker, "1", "log.retention.ms", SET, "9").is_some());
        assert_eq!(rejection(&broker, "1", key, DELETE, ""), None);
        assert_eq!(rejection(&broker, "", "log.retention.ms", SET, "9"), None);
        let resource = PlainResource {
            resource_type: BROKER,
            resource_name: "1".into(),
            ..PlainResource::default()
        };
        let request =
            AlterConfigsRequest { resources: vec![resource], ..AlterConfigsRequest::default() };
        let _inbox = broker.send(2, request);
        assert_eq!(broker.calls().len(), 1, "the request replaces the unusable keystore");
    }

    #[test]
    fn rejects_a_connection_limit_for_the_controller_listener() {
        let broker = TestBroker::with_configs(&[("controller.listener.names", "CONTROLLER")]);
        let key = "listener.name.controller.max.connections";
        assert!(rejection(&broker, "", key, SET, "5").is_some_and(|error| error.contains(key)));
        assert_eq!(rejection(&broker, "", key, DELETE, ""), None);
        assert_eq!(rejection(&broker, "", "listener.name.out.max.connections", SET, "5"), None);
    }

    #[test]
    fn rejects_unknown_operation() {
        let broker = TestBroker::new();
        let refused = rejection(&broker, "1", "log.retention.ms", 7, "9");
        assert_eq!(refused.as_deref(), Some("Unknown operations type 7"));
    }

    #[test]
    fn forwards_duplicate_resources() {
        let broker = TestBroker::new();
        let resource = || PlainResource {
            resource_type: BROKER,
            resource_name: "99".into(),
            ..PlainResource::default()
        };
        let request = AlterConfigsRequest {
            resources: vec![resource(), resource()],
            ..AlterConfigsRequest::default()
        };
        let _inbox = broker.send(2, request.clone());
        assert_eq!(broker.one_call().request, RequestBody::AlterConfigs(request));
    }

    #[test]
    fn merges_local_and_forwarded_results_in_request_order() {
        let broker = TestBroker::new();
        let resource = |resource_type: i8, name: &str| AlterConfigsResource {
            resource_type,
            resource_name: name.into(),
            ..AlterConfigsResource::default()
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![resource(2, "a"), resource(8, "1"), resource(2, "b")],
            ..IncrementalAlterConfigsRequest::default()
        };
        let inbox = broker.send(1, request);
        let call = broker.one_call();
        let RequestBody::IncrementalAlterConfigs(forwarded) = &call.request else {
            panic!("not forwarded: {:?}", call.request);
        };
        let names: Vec<_> = forwarded.resources.iter().map(|r| r.resource_name.as_str()).collect();
        assert_eq!(names, ["a", "b"]);
        let decided = |name: &str| AlterConfigsResourceResponse {
            resource_type: 2,
            resource_name: name.into(),
            ..AlterConfigsResourceResponse::default()
        };
        call.respond(IncrementalAlterConfigsResponse {
            responses: vec![decided("a"), decided("b")],
            ..IncrementalAlterConfigsResponse::default()
        });
        let response = response_of::<IncrementalAlterConfigsRequest>(&inbox, 1);
        let results: Vec<_> =
            response.responses.iter().map(|r| (r.resource_name.as_str(), r.error_code)).collect();
        assert_eq!(results, [("a", 0), ("1", ErrorCode::InvalidRequest.code()), ("b", 0)]);
    }

    #[test]
    fn logger_only_request_is_not_forwarded() {
        let broker = TestBroker::new();
        let request = AlterConfigsRequest {
            resources: vec![PlainResource {
                resource_type: 8,
                resource_name: "1".into(),
                ..PlainResource::default()
            }],
            ..AlterConfigsRequest::default()
        };
        let response = broker.call(2, request);
        assert_eq!(response.responses[0].error_code, ErrorCode::InvalidRequest.code());
        assert!(broker.calls().is_empty());
    }
}
