//! Released names that need the `host` feature, grouped by the module that re-exports them.

use std::sync::Arc;
use std::time::Duration;

use controller::rpc::HostError;
use protocol::ResponseBody;

use crate::host::{DirsFailure, FatalError, Node};
use crate::metrics::Observer;
use crate::network::{BoundListeners, NetworkServer, Reply, RequestService};

pub(crate) mod counting {
    /// Unused: histograms size themselves.
    pub const BUCKETS: usize = 140;
}

pub(crate) mod metrics {
    pub use crate::metrics::{
        InFlightRequest as Observed, TraceCounters as TraceNumbers, TraceRole as Teller,
    };
    pub use crate::network::{
        CompletedRequest as Ended, ListenerCounters, RequestTimings as Times,
    };
}

pub(crate) mod open_files {
    pub use crate::open_files::{
        is_reserved_for_files as is_kept_for_files, log_limit as tell_limit,
    };
}

/// The released form of [`FatalError`], which callers may match exhaustively.
#[derive(Debug, thiserror::Error)]
pub enum NodeFailure {
    /// The controller failed.
    #[error(transparent)]
    Controller(#[from] HostError),
    /// A log directory failure was fatal to the broker.
    #[error(transparent)]
    Dirs(#[from] DirsFailure),
}

impl Node {
    #[doc(hidden)]
    pub async fn failed(&mut self) -> NodeFailure {
        match self.wait_for_failure().await {
            FatalError::Controller(error) => error.into(),
            FatalError::Dirs(failure) => failure.into(),
            FatalError::Task(failure) => HostError::Service(failure.to_string()).into(),
        }
    }
}

impl BoundListeners {
    #[doc(hidden)]
    pub fn serve_observed(
        self,
        service: Arc<dyn RequestService>,
        observer: Arc<Observer>,
    ) -> NetworkServer {
        self.serve_with(service, Some(observer))
    }
}

impl Reply {
    #[doc(hidden)]
    pub fn send_and_hold(self, body: Option<ResponseBody>, hold: Duration) {
        self.send_and_mute(body, hold);
    }
}
