//! The Prometheus endpoint, `GET /metrics`.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::{ALLOW, CONTENT_TYPE};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use prometheus_client::encoding::prometheus_text;
use tokio::net::TcpListener;

use crate::http_server::{self, AllowedHosts};

const MAX_CONNECTIONS: usize = 16;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// Renders the metrics page.
pub type Render = dyn Fn() -> Pin<Box<dyn Future<Output = String> + Send>> + Send + Sync;

/// Binds the endpoint. An empty `host` or `0.0.0.0` means all IPv4 and IPv6 interfaces.
///
/// # Errors
/// The host cannot be resolved or the address cannot be bound.
pub async fn bind(host: &str, port: u16) -> io::Result<TcpListener> {
    crate::network::bind(host, port).await
}

/// Serves the endpoint until the future is dropped.
///
/// On loopback it refuses public host names, which only a rebound web page would use. On any other
/// address it is open to the network, where scrapers use names that the node cannot know.
pub async fn serve(listener: TcpListener, render: Arc<Render>) {
    serve_at(listener, render, AllowedHosts::default()).await;
}

/// Like [`serve`], with the names that the listener is configured with.
pub(crate) async fn serve_at(listener: TcpListener, render: Arc<Render>, hosts: AllowedHosts) {
    let mut router = router(render);
    if listener.local_addr().is_ok_and(|address| address.ip().to_canonical().is_loopback()) {
        router = router.layer(from_fn_with_state(hosts, require_allowed_host));
    }
    http_server::serve(listener, router, MAX_CONNECTIONS, CONNECTION_TIMEOUT).await;
}

async fn require_allowed_host(
    State(hosts): State<AllowedHosts>,
    request: Request,
    next: Next,
) -> Response {
    match hosts.refusal(request.headers()) {
        Some(reason) => {
            let text = format!("{reason}, or name it in highwater.metrics.listener\n");
            (StatusCode::FORBIDDEN, text).into_response()
        }
        None => next.run(request).await,
    }
}

fn router(render: Arc<Render>) -> Router {
    let page =
        move || async move { ([(CONTENT_TYPE, prometheus_text::CONTENT_TYPE)], render().await) };
    let wrong_method = || async {
        (
            StatusCode::METHOD_NOT_ALLOWED,
            [(ALLOW, "GET, HEAD")],
            "Only GET and HEAD are supported.\n",
        )
    };
    Router::new()
        .route("/metrics", get(page).fallback(wrong_method))
        .fallback(|| async { (StatusCode::NOT_FOUND, "The metrics are at /metrics.\n") })
}
