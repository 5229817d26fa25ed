//! The TCP server: listeners, connections, framing and zero-copy responses.
//!
//! One task per connection decodes requests and calls the [`RequestService`], which responds
//! through a [`Reply`], either inline or later from any thread. The next request is not processed
//! until the previous one completes, which keeps responses in order (P05). This layer makes no
//! replication decisions.
//!
//! | file | responsibility |
//! |---|---|
//! | `bind.rs`, `listener.rs`, `limits.rs` | bind; accept and shut down; connection limits |
//! | `extra_port.rs` | releasing an optional port to a node that needs it |
//! | `connection.rs`, `close_reason.rs` | the request loop; why it ends |
//! | `authentication.rs` | the client's principal: SASL and client certificates |
//! | `inbound.rs`, `memory.rs` | framing and buffers; limits on request memory |
//! | `service.rs`, `request_slot.rs` | the handler interface; completion and cancellation |
//! | `response.rs` | encoding a response |
//! | `writer.rs`, `streaming.rs` | vectored writes and `sendfile`; threads for bulk readers |
//! | `stream.rs`, `encrypted_writer.rs` | plaintext and TLS transports; userspace TLS writes |
//! | `kernel_tls.rs`, `record_reader.rs` | kernel TLS and the handover to it |
//! | `observer.rs`, `timing.rs`, `counters.rs` | hooks, timings and counters for metrics |
//! | `arrival.rs` | when input arrived, for the request queue time |
//! | `log_limiter.rs` | rate limit for client-triggered log messages |

mod arrival;
mod authentication;
mod bind;
mod close_reason;
mod connection;
mod counters;
mod encrypted_writer;
mod extra_port;
mod inbound;
mod kernel_tls;
mod limits;
mod listener;
mod log_limiter;
mod memory;
mod observer;
mod record_reader;
mod request_slot;
mod response;
mod service;
mod socket_buffers;
mod stream;
mod streaming;
#[cfg(test)]
pub(crate) mod testing;
mod timing;
mod writer;

pub use crate::config::{ConnectionLimits, ListenerAddress, NetworkSettings};
#[doc(hidden)]
pub use bind::bind;
pub use counters::{ListenerCounters, NetworkCounters};
pub use kernel_tls::KernelTls;
pub(crate) use limits::ConnectionQuota;
pub(crate) use listener::{ACCEPT_BACKOFF, ConnectionResetter};
pub use listener::{BoundListeners, ListenError, NetworkServer};
pub(crate) use log_limiter::{LogLimiter, LogPermit};
pub use observer::CompletedRequest;
pub(crate) use observer::{RequestObserver, ServerObserver};
pub use request_slot::{Cancellation, Reply};
pub use service::{ConnectionInfo, RequestContext, RequestService};
pub use timing::RequestTimings;
pub use writer::{SENDFILE_MIN_BYTES, SendError, Sent, send_parts};
