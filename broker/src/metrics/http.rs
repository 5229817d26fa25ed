//! The Prometheus endpoint, `GET /metrics`.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::http::header::{ALLOW, CONTENT_TYPE};
use axum::routing::get;
use prometheus_client::encoding::prometheus_text;
use tokio::net::TcpListener;

use crate::http_server;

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
pub async fn serve(listener: TcpListener, render: Arc<Render>) {
    http_server::serve(listener, router(render), MAX_CONNECTIONS, CONNECTION_TIMEOUT).await;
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
