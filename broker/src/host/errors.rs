//! Startup errors and fatal runtime failures of a node.

use std::path::PathBuf;

use controller::rpc::HostError;
use controller::tasks::TaskFailure;

use crate::core::log_manager::StartupError;
use crate::network::ListenError;
use crate::tls::TlsError;

/// An error that prevents a node from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A broker listener could not be bound.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The controller listener could not be bound.
    #[error("cannot listen on {address} for the controller")]
    ControllerListen {
        /// The configured address.
        address: String,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// The metrics listener could not be bound.
    #[error("highwater.metrics.listener: cannot listen on {address}: {source}")]
    MetricsListen {
        /// The configured address.
        address: String,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// The request log or the trace cannot be opened.
    #[error("{key}: cannot open {}: {source}", .path.display())]
    LineLog {
        /// The config key that names the file.
        key: &'static str,
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// The controller could not start.
    #[error(transparent)]
    Controller(#[from] HostError),
    /// A controller configuration value is invalid.
    #[error("{0}")]
    Properties(String),
    /// The controller addresses are invalid.
    #[error("controller.quorum.voters: {0}")]
    Voters(String),
    /// The log directories cannot be used.
    #[error(transparent)]
    Storage(#[from] StartupError),
    /// A log directory's `meta.properties` cannot be read.
    #[error(transparent)]
    Meta(#[from] storage::LogError),
    /// A listener's keys or certificates are unusable.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The listeners cannot be advertised.
    #[error("advertised.listeners: {0}")]
    Advertised(String),
}

/// A fatal failure of a running node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FatalError {
    /// The controller failed.
    #[error(transparent)]
    Controller(#[from] HostError),
    /// A log directory failure was fatal to the broker.
    #[error(transparent)]
    Dirs(#[from] DirsFailure),
    /// A task panicked or could not continue.
    #[error(transparent)]
    Task(#[from] TaskFailure),
}

/// A log directory failure that the broker cannot survive (C08).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DirsFailure {
    /// All log directories are offline.
    #[error("all log directories have failed")]
    All,
    /// The failed directory also holds the local controller's metadata log.
    #[error("log directory {} failed and holds the cluster metadata log", .0.display())]
    Metadata(PathBuf),
    /// The failure could not be reported to the controller within `log.dir.failure.timeout.ms`.
    #[error(
        "could not report a log directory failure to the controller within log.dir.failure.timeout.ms"
    )]
    Untold,
}
