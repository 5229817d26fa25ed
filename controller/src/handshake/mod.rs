//! TLS and SASL handshakes with actionable errors. Each connection uses the latest configuration, so
//! certificates can be rotated at run time.
//!
//! Nodes reconnect continuously, so a failure is logged at WARN once per peer and cause until the
//! peer recovers ([`ReportedFailures`]). In TLS 1.3 a client learns that its certificate was
//! rejected only on its first read; [`Connected`] detects that.

mod accept;
mod connect;
mod explain;
mod reported;
mod transport;

pub use accept::{Acceptor, Authentication};
pub use connect::{Connected, Connector};
pub use explain::explain_error;
pub use reported::ReportedFailures;
pub(crate) use transport::Transport;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::handshake::*;
