//! gRPC transport between controllers, and from brokers to controllers.
//!
//! [`host`] runs a [`crate::node::ControllerNode`] on a dedicated thread, which does all its disk
//! writes. `server` implements the Control service and `peers` maintains the outbound Raft streams.
//! None of them contains consensus logic. Brokers connect through [`crate::client`].

mod admission;
mod authorization;
mod caller;
pub(crate) mod clock;
mod dial;
mod discovery;
mod effects;
pub mod host;
mod incoming;
mod initial_users;
pub(crate) mod peers;
mod server;
pub(crate) mod tls;
mod wait_log;

#[doc(hidden)]
pub use dial::retry_while_stalled;
pub use discovery::Discovery;
pub use host::{
    CallFailure, ControllerHandle, ControllerHost, ControllerHostConfig, HANDOVER_TIMEOUT,
    HostError, MonotonicClock,
};
pub use initial_users::{read_initial_users, write_initial_users};
pub use tls::ControlSecurity;
pub use wait_log::WaitLog;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::rpc::*;

/// The generated messages, server and client of `proto/control.proto`.
pub mod proto {
    pub use crate::control_proto::*;
}

/// The header of a call that holds its request id, in decimal. Older controllers ignore it.
pub(crate) const REQUEST_ID_HEADER: &str = "highwater-request-id";
/// The header of a Raft stream that names its sender's rules. Earlier releases omit it.
const RULES_HEADER: &str = "highwater-rules";
/// Maximum payload per stream frame. Larger messages and snapshots are split.
pub(crate) const FRAME_PAYLOAD_BYTES: usize = 1024 * 1024;
/// Maximum size of a reassembled Raft message. Bounds snapshots and the memory a peer can consume.
pub(crate) const MAX_RAFT_MESSAGE_BYTES: usize = 256 * 1024 * 1024;
/// Maximum gRPC message size. Exceeds the largest request that a broker forwards.
pub(crate) const MAX_GRPC_MESSAGE_BYTES: usize = 32 * 1024 * 1024;
/// Heartbeat interval of an idle metadata stream.
pub(crate) const METADATA_STATUS_INTERVAL: std::time::Duration = std::time::Duration::from_secs(2);
