//! Passes a broker's `highwater.extra.listener.port` to another node that needs it for a listener.
//!
//! Nodes may share a network namespace, as in a pod, and start in any order. The holder of an extra
//! port therefore also listens on an abstract Unix socket, which has the same scope as the port. A
//! connection to it requests the port, and is closed once the port is free. Only Linux has these
//! sockets.

use std::io::{self, ErrorKind};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::{UnixListener, UnixStream};

/// A holder responds only once it has registered and caught up with the metadata.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

fn socket_name(port: u16) -> String {
    format!("\0highwater.extra.listener.port={port}")
}

/// Receives requests for an extra port. The default receives none.
#[derive(Debug, Default)]
pub(super) struct PortRequests(Option<UnixListener>);

impl PortRequests {
    /// Fails if `port` is another broker's extra port.
    pub(super) fn listen(port: u16) -> io::Result<Self> {
        match UnixListener::bind(socket_name(port)) {
            Err(error) if error.kind() == ErrorKind::AddrInUse => Err(error),
            bound => Ok(Self(bound.ok())),
        }
    }

    /// Waits for a request. Dropping the stream responds to it.
    pub(super) async fn next(&self) -> UnixStream {
        if let Some(listener) = &self.0
            && let Ok((stream, _)) = listener.accept().await
        {
            return stream;
        }
        std::future::pending().await
    }
}

/// Waits until no broker has `port` as its extra port, and keeps brokers from taking it while the
/// result is alive.
pub(super) async fn reserve(port: u16) -> PortRequests {
    if port == 0 {
        return PortRequests::default();
    }
    loop {
        if let Ok(reservation) = PortRequests::listen(port) {
            return reservation;
        }
        if let Ok(mut holder) = UnixStream::connect(socket_name(port)).await {
            while tokio::time::timeout(WARNING_INTERVAL, holder.read(&mut [0])).await.is_err() {
                tracing::warn!(
                    "waiting for another broker to release its highwater.extra.listener.port \
                     {port}; to avoid this, set listeners on that broker"
                );
            }
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
