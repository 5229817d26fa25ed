//! The control API's HTTP server: routing, resource limits, the token and cross-site protection.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{ALLOW, AUTHORIZATION, CONTENT_TYPE, ORIGIN, WWW_AUTHENTICATE};
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use broker::http_server::AllowedHosts;
use bytes::Bytes;
use http_body_util::LengthLimitError;
use parking_lot::Mutex;
use tokio::runtime::Runtime;

use super::error::ApiError;
use super::operations::{self, Api, ApiResult, Operation};
use super::requests::{ApiRequest, fault_id, unknown_path};
use super::token::{FILE_VARIABLE, TOKEN_VARIABLE};
use super::{Access, DEFAULT_ADDRESS, Site, expand_address};
use crate::Cluster;
use crate::thread::{listen_on, single_worker_runtime};

const MAX_CONNECTIONS: usize = 32;
const MAX_BODY_BYTES: usize = 16 << 10;
/// The limit under `/actions`, whose bodies can carry records.
const MAX_ACTION_BYTES: usize = 1 << 20;
/// An oversized body is read this far, so that its sender gets a 413 instead of a connection reset.
const MAX_DRAINED_BYTES: usize = 2 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(5);
/// Leaves time for the longest wait.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(120);
const JSON: &str = "application/json";

/// Binds `HOST:PORT`, or a bare port on loopback.
pub(crate) fn bind(text: &str) -> Result<std::net::TcpListener> {
    let address = expand_address(text);
    std::net::TcpListener::bind(address.as_str()).with_context(|| {
        format!("--control {text}: cannot listen on {address} (example: {DEFAULT_ADDRESS})")
    })
}

/// Serves the control API until it is dropped.
pub(crate) struct ControlServer {
    _runtime: Runtime,
}

impl ControlServer {
    /// Serves the API and, optionally, a site. `hosts` are the names that the server is configured
    /// with.
    pub(crate) fn start(
        listener: std::net::TcpListener,
        cluster: &Arc<Mutex<Cluster>>,
        site: Option<Site>,
        hosts: AllowedHosts,
    ) -> Result<Self> {
        let faults = cluster.lock().faults()?.clone();
        let engine = cluster.lock().engine().clone();
        let router = router(&Arc::new(Api { cluster: cluster.clone(), faults, engine }));
        let access = cluster.lock().plan.access.clone();
        let mut router = router.layer(from_fn_with_state(access.clone(), require_token));
        // A browser sends the token only to the host that it was entered for.
        let hosts = access.required().is_none().then_some(hosts);
        if let Some(site) = site {
            router = site.router(access).fallback_service(router);
        }
        Self::serve(listener, router, hosts, MAX_CONNECTIONS)
    }

    /// Serves `router` at `hosts`, or at any host if that is `None`.
    pub(super) fn serve(
        listener: std::net::TcpListener,
        router: Router,
        hosts: Option<AllowedHosts>,
        max_connections: usize,
    ) -> Result<Self> {
        let router = match hosts {
            Some(hosts) => router.layer(from_fn_with_state(hosts, require_allowed_host)),
            None => router,
        };
        let runtime = single_worker_runtime("control-api")?;
        let listener = listen_on(&runtime, listener)?;
        runtime.spawn(broker::http_server::serve(
            listener,
            router,
            max_connections,
            CONNECTION_TIMEOUT,
        ));
        Ok(Self { _runtime: runtime })
    }
}

fn router(api: &Arc<Api>) -> Router {
    let mut router = Router::new().fallback(async |uri: Uri| unknown_path(&uri));
    // Operations on the same path are adjacent in the table.
    for operations in operations::all().chunk_by(|a, b| a.path == b.path) {
        let path = &operations[0].path;
        let (api, operations) = (api.clone(), operations.to_vec());
        let route = any(move |request| dispatch(api, operations, request));
        if path == "/faults/repair-disk" {
            // The released spelling, served but not documented.
            router = router.route("/faults/mend-disk", route.clone());
        }
        router = router.route(path, route);
    }
    router
}

/// Wraps the whole server, so that no route can be added without it.
async fn require_allowed_host(
    State(hosts): State<AllowedHosts>,
    request: Request,
    next: Next,
) -> Response {
    let Some(reason) = hosts.refusal(request.headers()) else { return next.run(request).await };
    let message = format!(
        "{reason}, or start `highwater up` with that name in --advertise or with {TOKEN_VARIABLE} set"
    );
    refuse(request, StatusCode::FORBIDDEN, message).await.into_response()
}

/// Closing a connection with unread data would reset it before the sender reads the response.
async fn refuse(request: Request, status: StatusCode, message: String) -> ApiError {
    let _ = read_body(request.into_body(), MAX_BODY_BYTES).await;
    ApiError::new(status, message)
}

/// Runs before routing, so that no route can be added without it.
async fn require_token(State(access): State<Access>, request: Request, next: Next) -> Response {
    let Some(token) = access.required() else { return next.run(request).await };
    let problem = match request.headers().get(AUTHORIZATION) {
        Some(header) if token.authorizes(header.as_bytes()) => None,
        Some(_) => Some("the token is wrong"),
        None => Some("this control API requires a token"),
    };
    let Some(problem) = problem else { return next.run(request).await };
    let message = format!(
        "{problem}; send the cluster's token as `Authorization: Bearer TOKEN`, or set \
         {TOKEN_VARIABLE} or {FILE_VARIABLE} for Highwater's own clients. If the cluster has \
         generated its token, the output of `highwater up` says where that is"
    );
    let error = refuse(request, StatusCode::UNAUTHORIZED, message).await;
    ([(WWW_AUTHENTICATE, "Bearer")], error).into_response()
}

/// Picks the operation for the request's method, among those of one path.
async fn dispatch(
    api: Arc<Api>,
    operations: Vec<Operation>,
    request: Request,
) -> Result<Response, ApiError> {
    if operations[0].path.ends_with("{id}") {
        fault_id(request.uri())?;
    }
    let method = request.method();
    let Some(operation) = operations.iter().find(|operation| method == operation.method) else {
        let allowed: Vec<&str> = operations.iter().map(|operation| operation.method).collect();
        let allowed = allowed.join(", ");
        let message = format!("{method} is not allowed on {}; use {allowed}", request.uri().path());
        let error = ApiError::new(StatusCode::METHOD_NOT_ALLOWED, message);
        return Ok(([(ALLOW, allowed)], error).into_response());
    };
    reject_cross_site(&request)?;
    let (head, body) = request.into_parts();
    let limit =
        if head.uri.path().starts_with("/actions") { MAX_ACTION_BYTES } else { MAX_BODY_BYTES };
    let request = ApiRequest { uri: head.uri, body: read_body(body, limit).await? };
    let handler = operation.handler;
    let task = tokio::task::spawn_blocking(move || handler(&api, &request));
    let result: ApiResult = task.await.map_err(ApiError::internal)?;
    Ok(json_response(StatusCode::OK, result?))
}

fn reject_cross_site(request: &Request) -> Result<(), ApiError> {
    // No page uses this API, so even an origin that matches the host is foreign (DNS rebinding).
    if request.headers().contains_key(ORIGIN) {
        let message = "requests from web pages are not allowed; omit the Origin header";
        return Err(ApiError::new(StatusCode::FORBIDDEN, message));
    }
    require_json(request)
}

/// Browsers do not send this content type to another site without a CORS preflight.
pub(super) fn require_json(request: &Request) -> Result<(), ApiError> {
    let content_type = request.headers().get(CONTENT_TYPE);
    let media_type = content_type.and_then(|value| value.to_str().ok()?.split(';').next());
    let is_json = media_type.is_some_and(|name| name.trim().eq_ignore_ascii_case(JSON));
    if request.method() == Method::POST && !is_json {
        let message = "POST requires Content-Type: application/json";
        return Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, message));
    }
    Ok(())
}

pub(super) async fn read_body(body: Body, limit_bytes: usize) -> Result<Bytes, ApiError> {
    let read = axum::body::to_bytes(body, MAX_DRAINED_BYTES.max(2 * limit_bytes));
    let Ok(result) = tokio::time::timeout(BODY_TIMEOUT, read).await else {
        let message = format!("request body not received within {BODY_TIMEOUT:?}");
        return Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, message));
    };
    match result.map_err(axum::Error::into_inner) {
        Ok(body) if body.len() <= limit_bytes => Ok(body),
        Err(error) if !error.is::<LengthLimitError>() => {
            Err(ApiError::bad_request(format!("cannot read the request body: {error}")))
        }
        _ => {
            let message = format!("request body exceeds {limit_bytes} bytes");
            Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, message))
        }
    }
}

pub(super) fn json_response(status: StatusCode, body: String) -> Response {
    (status, [(CONTENT_TYPE, JSON)], body).into_response()
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        json_response(self.status, operations::json(&self).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::ControlClient;

    #[test]
    fn routes_by_path_and_method() -> Result<()> {
        let cluster = Cluster::builder().brokers(1).in_one_process().with_faults(true).start()?;
        let listener = bind("0")?;
        let address = listener.local_addr()?.to_string();
        let _server = ControlServer::start(
            listener,
            &Arc::new(Mutex::new(cluster)),
            None,
            AllowedHosts::default(),
        )?;
        let put = |path: &str| {
            crate::metrics::http(&address, &format!("PUT {path} HTTP/1.1\r\nHost: x\r\n\r\n"))
        };
        assert_eq!(put("/faults/7")?.headers["allow"], "GET, DELETE");
        assert_eq!(put("/faults/kill")?.headers["allow"], "POST");
        for unknown in ["/", "/faults/", "/faults/-1", "/faults/7/x", "/cluster/"] {
            assert_eq!(put(unknown)?.status, 404, "{unknown}");
        }
        let (client, node) = (ControlClient::new(&address), serde_json::json!({ "node": 1 }));
        client.post("/faults/kill", &node)?;
        for repair in ["/faults/repair-disk", "/faults/mend-disk"] {
            client.post("/faults/fail-disk", &node)?;
            assert_eq!(client.post(repair, &node)?["given_back"], 1);
        }
        Ok(())
    }

    #[test]
    fn every_route_refuses_a_public_host_name() -> Result<()> {
        let cluster = Cluster::builder().brokers(1).in_one_process().with_faults(true).start()?;
        let (cluster, listener) = (Arc::new(Mutex::new(cluster)), bind("0")?);
        let address = listener.local_addr()?.to_string();
        let hosts = AllowedHosts::new(["kafka.example".to_owned()]);
        let _server = ControlServer::start(listener, &cluster, None, hosts)?;
        let send = |line: &str, host: &str| {
            let headers = format!("Host: {host}\r\nContent-Type: {JSON}\r\nContent-Length: 2");
            crate::metrics::http(&address, &format!("{line} HTTP/1.1\r\n{headers}\r\n\r\n{{}}"))
        };
        let all = operations::all();
        let lines = all.iter().map(|it| format!("{} {}", it.method, it.path.replace("{id}", "1")));
        for line in lines.chain(["POST /faults/mend-disk", "GET /unknown"].map(str::to_owned)) {
            let response = send(&line, "rebound.example:9080")?;
            assert_eq!(response.status, 403, "{line}");
            assert!(response.body.contains("rebound.example"), "{line}: {}", response.body);
            assert!(response.body.contains("--advertise"), "{line}: {}", response.body);
        }
        for host in [&address, "localhost:32768", "lab:9080", "[::1]:9080", "kafka.example:19080"] {
            assert_eq!(send("GET /cluster", host)?.status, 200, "{host}");
        }
        assert_eq!(crate::metrics::http(&address, "GET /cluster HTTP/1.0\r\n\r\n")?.status, 200);
        Ok(())
    }

    #[test]
    fn only_the_stop_route_has_its_own_timeout() -> Result<()> {
        let builder = Cluster::builder().brokers(3).controllers(1).in_one_process();
        let mut cluster = builder.with_faults(true).start()?;
        cluster.plan.spec.timeout = Duration::ZERO;
        let (cluster, listener) = (Arc::new(Mutex::new(cluster)), bind("0")?);
        let client = ControlClient::new(&listener.local_addr()?.to_string());
        let _server = ControlServer::start(listener, &cluster, None, AllowedHosts::default())?;
        client.post("/faults/stop", &serde_json::json!({ "node": 1 }))?;

        // Without a controller, a controlled shutdown cannot finish before the timeout is checked.
        cluster.lock().perform(&testkit_model::Action::freeze(crate::plan::FIRST_CONTROLLER_ID))?;
        let action = client.post("/actions", &serde_json::json!({ "stop": 2 }));
        let error = format!("{:#}", action.expect_err("the cluster's timeout applies"));
        assert!(error.contains("did not stop within 0ns"), "{error}");
        let lab = crate::follow::SharedCluster::new(&cluster)?;
        let error = lab.perform(&testkit_model::Action::stop(3)).expect_err("it applies here too");
        assert!(error.to_string().contains("did not stop within 0ns"), "{error}");
        Ok(())
    }
}
