//! Renders the metrics page from the live state of a node.

use std::sync::{Arc, Weak};
use std::time::Duration;

use controller::rpc::{ControllerHandle, MonotonicClock};
use protocol::NodeId;
use replication::time::Instant;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, OnceCell};

use super::families::controller::ControllerSnapshot;
use super::families::fetchers::FetcherReport;
use super::families::node::BusySince;
use super::families::requests::RecentRequests;
use super::families::topics::ByteRates;
use super::observer::Observer;
use super::recent::RecentQuantiles;
use super::text::Page;
use super::trace_counts::TraceCounters;
use super::{families, process};
use crate::core::Broker;

/// How long a scrape waits for the controller's metadata image.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(2);
/// Kafka's fifteen-minute rates.
const FIFTEEN_MINUTES: Duration = Duration::from_secs(15 * 60);

/// Returns a snapshot of every replica fetcher.
pub type FetcherReports = Arc<dyn Fn() -> Vec<FetcherReport> + Send + Sync>;

/// The source of broker metrics.
pub(crate) struct BrokerMetrics {
    /// The broker. Weak, so that the exporter does not keep a stopped broker alive.
    pub(crate) core: Weak<Broker>,
    /// Its replica fetchers.
    pub(crate) fetchers: FetcherReports,
}

/// Everything a scrape reads.
pub(crate) struct NodeMetrics {
    /// The node ID.
    pub(crate) node: NodeId,
    /// The cluster ID.
    pub(crate) cluster_id: String,
    /// The node's clock.
    pub(crate) clock: MonotonicClock,
    /// Request and connection statistics.
    pub(crate) observer: Arc<Observer>,
    /// Counters derived from trace events.
    pub(crate) trace: Arc<TraceCounters>,
    /// Set once the broker has started, if the node has that role.
    pub(crate) broker: OnceCell<BrokerMetrics>,
    /// Set once the controller has started, if the node has that role.
    pub(crate) controller: OnceCell<ControllerHandle>,
}

/// State carried from one scrape to the next.
struct ScrapeState {
    requests: RecentRequests,
    bytes: ByteRates,
    fetches: families::fetchers::FetchRates,
    busy: Option<BusySince>,
    syncs: RecentQuantiles<()>,
}

/// Renders metrics pages, one at a time.
pub(crate) struct NodeExporter {
    sources: Arc<NodeMetrics>,
    started: Instant,
    state: Arc<Mutex<ScrapeState>>,
}

impl NodeExporter {
    /// Creates an exporter for `sources`.
    pub(crate) fn new(sources: Arc<NodeMetrics>) -> Self {
        let state = ScrapeState {
            requests: RecentRequests::default(),
            bytes: ByteRates::over(FIFTEEN_MINUTES),
            fetches: families::fetchers::fetch_rates(),
            busy: None,
            syncs: RecentQuantiles::default(),
        };
        let started = sources.clock.now().monotonic;
        Self { sources, started, state: Arc::new(Mutex::new(state)) }
    }

    /// Renders the current page. This takes partition locks, so it runs on a blocking thread.
    pub(crate) async fn page(&self) -> String {
        let mut state = Arc::clone(&self.state).lock_owned().await;
        let controller = match self.sources.controller.get() {
            Some(handle) => Some(snapshot_controller(handle).await),
            None => None,
        };
        let runtime = Handle::current().metrics();
        let (sources, started) = (Arc::clone(&self.sources), self.started);
        let rendered = tokio::task::spawn_blocking(move || {
            let now = sources.clock.now().monotonic;
            let mut page = Page::default();
            families::node::add_info(&mut page, &sources.node.to_string(), &sources.cluster_id);
            if let Some(broker) = sources.broker.get()
                && let Some(core) = broker.core.upgrade()
            {
                add_broker(
                    &mut page,
                    &sources,
                    broker,
                    &core,
                    &mut state,
                    ScrapeTime { now, started },
                );
            }
            if let Some(snapshot) = &controller {
                families::controller::add(&mut page, snapshot, &sources.trace);
            }
            families::node::add_idle(&mut page, &runtime, &mut state.busy, now);
            process::add(&mut page);
            page.finish()
        });
        rendered.await.unwrap_or_else(|error| {
            tracing::error!(%error, "cannot render the metrics page");
            String::new()
        })
    }
}

/// The time of this scrape and the exporter's start time.
#[derive(Clone, Copy)]
struct ScrapeTime {
    now: Instant,
    started: Instant,
}

async fn snapshot_controller(handle: &ControllerHandle) -> ControllerSnapshot {
    let status = *handle.status().borrow();
    let image = tokio::time::timeout(CONTROLLER_TIMEOUT, handle.image()).await;
    ControllerSnapshot { status, image: image.ok().and_then(Result::ok) }
}

fn add_broker(
    page: &mut Page,
    sources: &NodeMetrics,
    broker: &BrokerMetrics,
    core: &Broker,
    state: &mut ScrapeState,
    time: ScrapeTime,
) {
    let ScrapeTime { now, started } = time;
    let observer = &sources.observer;
    families::node::add_broker(page, core);
    families::network::add(page, observer);
    families::requests::add(page, observer, &mut state.requests, now);
    families::topics::add(page, core.replicas.counts(), &mut state.bytes, now, started);
    // With stall compensation, the core's clock is behind the node's.
    let core_now = core.host.clock.now().monotonic;
    let partitions = families::partitions::snapshot_all(core, core_now);
    families::replicas::add(page, core, &partitions, &sources.trace, core_now);
    families::replicas::add_syncs(page, &mut state.syncs, now);
    families::partitions::add(page, &partitions);
    families::fetchers::add(page, &(broker.fetchers)(), &mut state.fetches, now, started);
    families::groups::add(page, &core.groups.stats(), observer.offsets_committed.get());
    families::groups::add_share_rebalances(page, core.groups.share_rebalances());
    families::share::add(page, core);
    families::node::add_request_log(page, &observer.log);
}
