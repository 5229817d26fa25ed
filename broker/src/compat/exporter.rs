//! The released metrics exporter, which is generic over the disk.

use std::sync::{Arc, Weak};

use controller::rpc::{ControllerHandle, MonotonicClock};
use protocol::NodeId;
use storage::Disk;
use tokio::sync::OnceCell;

use crate::core::BrokerCore;
use crate::metrics::{
    BrokerMetrics, FetcherReports, NodeExporter, NodeMetrics, Observer, TraceCounters,
};

/// The source of broker metrics.
pub struct BrokerSource<D: Disk> {
    /// The broker. Weak, so that the exporter does not keep a stopped broker alive.
    pub core: Weak<BrokerCore<D>>,
    /// Its replica fetchers.
    pub fetchers: FetcherReports,
}

/// Everything a scrape reads.
pub struct Sources<D: Disk> {
    /// The node ID.
    pub node: NodeId,
    /// The cluster ID.
    pub cluster_id: String,
    /// The node's clock.
    pub clock: MonotonicClock,
    /// Request and connection statistics.
    pub observer: Arc<Observer>,
    /// Counters derived from trace events.
    pub trace: Arc<TraceCounters>,
    /// Set once the broker has started, if the node has that role.
    pub broker: OnceCell<BrokerSource<D>>,
    /// Set once the controller has started, if the node has that role.
    pub controller: OnceCell<ControllerHandle>,
}

/// Renders metrics pages, one at a time.
pub struct Exporter<D: Disk> {
    released: Arc<Sources<D>>,
    sources: Arc<NodeMetrics>,
    inner: NodeExporter,
}

impl<D: Disk> Exporter<D> {
    /// Creates an exporter for `sources`.
    pub fn new(sources: Arc<Sources<D>>) -> Self {
        let released = sources;
        let sources = Arc::new(NodeMetrics {
            node: released.node,
            cluster_id: released.cluster_id.clone(),
            clock: released.clock,
            observer: released.observer.clone(),
            trace: released.trace.clone(),
            broker: OnceCell::new(),
            controller: OnceCell::new(),
        });
        Self { released, inner: NodeExporter::new(sources.clone()), sources }
    }

    /// Renders the current page.
    pub async fn page(&self) -> String {
        // Either role may have started since the last page. A cell that is already set stays so.
        if let Some(BrokerSource { core, fetchers }) = self.released.broker.get() {
            let core = core.upgrade().map(|core| Arc::downgrade(core.broker())).unwrap_or_default();
            let _ = self.sources.broker.set(BrokerMetrics { core, fetchers: fetchers.clone() });
        }
        if let Some(controller) = self.released.controller.get() {
            let _ = self.sources.controller.set(controller.clone());
        }
        self.inner.page().await
    }
}
