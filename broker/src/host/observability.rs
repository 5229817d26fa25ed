//! Sets up a node's metrics, request log and trace file. Files and the port are opened before
//! anything else starts, and metrics are served once the node is running.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use controller::ClusterImage;
use controller::rpc::{ControllerHost, MonotonicClock};
use controller::tasks::TaskGroup;
use protocol::NodeId;
use tokio::net::TcpListener;
use tokio::sync::OnceCell;
use tokio::task::JoinHandle;

use super::errors::StartError;
use super::fetchers::FetcherRegistry;
use super::options::NodeOptions;
use crate::config::BrokerConfig;
use crate::core::Broker;
use crate::core::settings::{StaticConfigs, broker_layers};
use crate::http_server::AllowedHosts;
use crate::metrics::{
    BrokerMetrics, CountedTrace, EventLog, LineLog, NodeExporter, NodeMetrics, Observer,
    TraceCounters, TraceFile, TraceRole, http, syncs,
};

const LOG_ENABLED: &str = "highwater.request.log.enable";
/// How long shutdown waits for the request log and trace file to be flushed.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The observability components of one node.
pub(super) struct Observability {
    node: NodeId,
    /// Whether metrics are served. If not, costly measurements are skipped.
    has_metrics: bool,
    events: Arc<EventLog>,
    trace: Arc<LineLog>,
    sources: Arc<NodeMetrics>,
}

impl Observability {
    /// Opens the output files and creates the counters.
    pub(super) fn prepare(
        config: &BrokerConfig,
        cluster_id: &str,
        clock: MonotonicClock,
    ) -> Result<Arc<Self>, StartError> {
        let settings = config.observability();
        let open = |key, path: Option<&Path>| {
            LineLog::open(path).map_err(|source| {
                let path = path.unwrap_or("stderr".as_ref()).to_owned();
                StartError::LineLog { key, path, source }
            })
        };
        let trace = Arc::new(open("highwater.trace.file", settings.trace_file.as_deref())?);
        trace.set_on(settings.trace_file.is_some());
        let log = open("highwater.request.log.file", settings.request_log_file.as_deref())?;
        log.set_on(settings.log_requests && config.roles.broker);
        let has_metrics = settings.metrics_listener.is_some();
        if has_metrics {
            storage::watch_syncs(syncs::record);
        }
        let sources = NodeMetrics {
            node: config.node_id,
            cluster_id: cluster_id.to_owned(),
            clock,
            observer: Arc::new(Observer::new(has_metrics, log)),
            trace: Arc::new(TraceCounters::default()),
            broker: OnceCell::new(),
            controller: OnceCell::new(),
        };
        let (node, sources) = (config.node_id, Arc::new(sources));
        Ok(Arc::new(Self { node, has_metrics, events: EventLog::new(node), trace, sources }))
    }

    /// Returns `options` with the event log chained onto its sink, and the trace file and trace
    /// counters if they are enabled.
    pub(super) fn with_trace_sinks(&self, role: TraceRole, options: &NodeOptions) -> NodeOptions {
        let mut options = options.clone();
        options.trace = self.events.sink(role, options.trace);
        if self.trace.is_on() {
            options.trace = Arc::new(TraceFile { lines: self.trace.clone(), next: options.trace });
        }
        if self.has_metrics {
            let numbers = self.sources.trace.clone();
            options.trace = Arc::new(CountedTrace::new(role, numbers, options.trace));
        }
        options
    }

    /// Binds the metrics listener, if one is configured.
    pub(super) async fn bind(
        &self,
        config: &BrokerConfig,
    ) -> Result<Option<TcpListener>, StartError> {
        let Some(address) = &config.observability().metrics_listener else {
            return Ok(None);
        };
        let bound = http::bind(&address.host, address.port).await;
        let to_error = |source| StartError::MetricsListen { address: address.to_string(), source };
        bound.map(Some).map_err(to_error)
    }

    /// The request observer for the network layer.
    pub(super) fn observer(&self) -> Arc<Observer> {
        self.sources.observer.clone()
    }

    /// Adds the started broker to the metrics sources.
    pub(super) fn register_broker(&self, core: &Arc<Broker>, registry: &Arc<FetcherRegistry>) {
        let registry = Arc::downgrade(registry);
        let fetchers = Arc::new(move || registry.upgrade().map_or(Vec::new(), |all| all.reports()));
        let source = BrokerMetrics { core: Arc::downgrade(core), fetchers };
        // Cannot fail: a node starts its broker only once.
        let _ = self.sources.broker.set(source);
    }

    /// Enables or disables the request log according to the dynamic broker configuration.
    pub(super) fn on_metadata(&self, image: &ClusterImage, static_configs: &StaticConfigs) {
        let value = broker_layers(image, self.node, static_configs).broker_value(LOG_ENABLED);
        let wanted = value.and_then(|value| value.as_bool()).unwrap_or(false);
        if wanted != self.sources.observer.log.is_on() {
            self.sources.observer.log.set_on(wanted);
        }
    }

    /// Starts serving metrics on `listener`, if there is one.
    pub(super) fn serve(
        &self,
        listener: Option<TcpListener>,
        config: &BrokerConfig,
        controller: Option<&ControllerHost>,
    ) -> Option<Endpoint> {
        let listener = listener?;
        let address = listener.local_addr().ok()?;
        if let Some(controller) = controller {
            let _ = self.sources.controller.set(controller.handle());
        }
        let exporter = Arc::new(NodeExporter::new(self.sources.clone()));
        let render: Arc<http::Render> = Arc::new(move || {
            let exporter = exporter.clone();
            Box::pin(async move { exporter.page().await })
        });
        let hosts = AllowedHosts::new(
            config.observability().metrics_listener.iter().map(|it| it.host.clone()),
        );
        tracing::info!("metrics at http://{address}/metrics");
        Some(Endpoint {
            address,
            task: TaskGroup::current()
                .spawn("the metrics endpoint", http::serve_at(listener, render, hosts)),
        })
    }

    /// Logs the events that are still being collected for a summary.
    pub(super) fn flush_events(&self) {
        self.events.flush();
    }

    /// Flushes the request log and trace file, waiting at most `FLUSH_TIMEOUT`.
    pub(super) async fn flush(&self) {
        let (observer, trace) = (self.observer(), self.trace.clone());
        let flushed = tokio::task::spawn_blocking(move || {
            observer.log.flush();
            trace.flush();
        });
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, flushed).await;
        if let (_, dropped @ 1..) = self.trace.counts() {
            tracing::warn!(
                dropped,
                "highwater.trace.file is incomplete: writes failed or were too slow"
            );
        }
    }
}

/// The running metrics endpoint. Stops on drop.
pub(super) struct Endpoint {
    address: SocketAddr,
    task: JoinHandle<Option<()>>,
}

impl Endpoint {
    /// The bound address.
    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns once the port is free, so that the node can start again at once.
    pub(super) async fn stop(mut self) {
        self.task.abort();
        let _ = (&mut self.task).await;
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        self.task.abort();
    }
}
