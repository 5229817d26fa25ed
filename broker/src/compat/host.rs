//! Released names that need the `host` feature, grouped by the module that re-exports them.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use controller::rpc::HostError;
use protocol::ResponseBody;
use storage::RealDisk;

use crate::core::BrokerCore;
use crate::host::{DirsFailure, FatalError, Node};
use crate::metrics::Observer;
use crate::network::{BoundListeners, NetworkServer, Reply, RequestService};

pub(crate) mod counting {
    /// Unused: histograms size themselves.
    pub const BUCKETS: usize = 140;
}

pub(crate) mod metrics {
    pub use crate::compat::exporter::{BrokerSource, Exporter, Sources};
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

/// The handle that [`Node::core`] creates on its first call.
#[derive(Default)]
pub(crate) struct CoreHandle(OnceLock<Arc<BrokerCore<RealDisk>>>);

impl Drop for CoreHandle {
    /// Delayed requests keep a killed broker alive. The holder of a `Weak` expects to release them
    /// with `forget_waiting`, but cannot reach it once this handle is gone.
    fn drop(&mut self) {
        if let Some(core) = self.0.get().filter(|core| Arc::weak_count(core) > 0) {
            core.forget_waiting();
        }
    }
}

impl Node {
    #[doc(hidden)]
    pub fn core(&self) -> Option<&Arc<BrokerCore<RealDisk>>> {
        let broker = self.broker()?;
        Some(self.core_handle.0.get_or_init(|| BrokerCore::wrap(broker.clone())))
    }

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
