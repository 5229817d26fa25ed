//! Network counters. All are monotonic except the gauges of open connections. Each is read
//! independently, so they do not form a consistent snapshot.

use crate::counting::Counter;

/// Totals for all listeners of a server since it started.
#[derive(Debug, Default)]
pub struct NetworkCounters {
    /// Bytes read from clients.
    pub bytes_received: Counter,
    /// Bytes sent from memory.
    pub bytes_sent_by_write: Counter,
    /// Bytes sent with `sendfile`.
    pub bytes_sent_by_sendfile: Counter,
    /// Requests received with a valid header.
    pub requests: Counter,
    /// Connections accepted.
    pub connections_accepted: Counter,
    /// Connections rejected by a per-IP limit, a connection rate quota or file descriptor
    /// exhaustion.
    pub connections_refused: Counter,
    /// Failed TLS handshakes.
    pub handshakes_failed: Counter,
    /// Currently open connections.
    pub connections_open: Counter,
    /// Connections closed after being idle for `connections.max.idle.ms`.
    pub connections_expired: Counter,
    /// Number of times a connection was given a dedicated thread to stream large responses.
    pub threads_lent: Counter,
    /// Connections closed because of an unsupported (P02) or malformed (P03) request.
    pub requests_refused: Counter,
    /// Responses aborted by a disk error rather than by the client (F08).
    pub disk_errors: Counter,
}

impl NetworkCounters {
    /// Total bytes sent.
    pub fn bytes_sent(&self) -> u64 {
        self.bytes_sent_by_write.get() + self.bytes_sent_by_sendfile.get()
    }
}

/// Connection counters for one listener.
#[derive(Debug, Default)]
pub struct ListenerCounters {
    /// Connections accepted.
    pub accepted: Counter,
    /// Connections rejected without being served.
    pub refused: Counter,
    /// Currently open connections.
    pub open: Counter,
    /// Connections closed by either side.
    pub closed: Counter,
}
