//! Serves an axum router with bounded resource use, for the metrics endpoint and the control API.
//!
//! `axum::serve` cannot limit connections, header size or time, so this loop drives hyper itself.

use std::net::SocketAddr;
use std::pin::Pin;
use std::time::{Duration, Instant};

use axum::Router;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

mod allowed_hosts;

pub use allowed_hosts::AllowedHosts;

use crate::network::{ACCEPT_BACKOFF, LogLimiter, LogPermit};

const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The smallest limit that hyper allows.
const MAX_HEADER_BYTES: usize = 8192;

/// Serves one HTTP/1 request per connection until the future is dropped. Connections beyond
/// `max_connections` are closed immediately, and none outlives `connection_timeout`.
///
/// The future is boxed so that callers in other crates do not compile the server again.
#[inline(never)]
pub fn serve(
    listener: TcpListener,
    router: Router,
    max_connections: usize,
    connection_timeout: Duration,
) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(async move {
        let mut connections = JoinSet::new();
        let log_limiter = LogLimiter::default();
        loop {
            let accepted = listener.accept().await;
            while connections.try_join_next().is_some() {}
            match accepted {
                Ok((stream, peer)) if connections.len() < max_connections => {
                    connections.spawn(serve_connection(
                        stream,
                        peer,
                        router.clone(),
                        connection_timeout,
                    ));
                }
                Ok((_, peer)) => tracing::debug!(%peer, "too many open HTTP connections"),
                Err(error) => {
                    if let Some(LogPermit { suppressed }) = log_limiter.try_acquire(Instant::now())
                    {
                        tracing::warn!(%error, suppressed, "cannot accept an HTTP connection");
                    }
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    })
}

async fn serve_connection(stream: TcpStream, peer: SocketAddr, router: Router, timeout: Duration) {
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .keep_alive(false)
        .max_buf_size(MAX_HEADER_BYTES)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router));
    match tokio::time::timeout(timeout, connection).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%peer, %error, "HTTP connection failed"),
        Err(_) => tracing::debug!(%peer, "HTTP connection timed out"),
    }
}
