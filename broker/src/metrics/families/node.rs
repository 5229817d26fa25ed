//! Metrics for node identity and state, worker threads and the request log.

use std::time::Duration;

use replication::time::Instant;
use tokio::runtime::RuntimeMetrics;

use crate::core::Broker;
use crate::core::lifecycle::LifecycleState;
use crate::metrics::line_log::LineLog;
use crate::metrics::text::{Labels, Page};

/// Maps to Kafka's `BrokerState` values.
fn state_number(state: LifecycleState) -> i32 {
    match state {
        LifecycleState::Registering => 1,
        LifecycleState::Fenced => 2,
        LifecycleState::Running => 3,
        LifecycleState::Stopping => 6,
        LifecycleState::Stopped => 7,
    }
}

pub(in crate::metrics) fn add_info(page: &mut Page, node: &str, cluster_id: &str) {
    let version = env!("CARGO_PKG_VERSION");
    let labels = [("node_id", node), ("cluster_id", cluster_id), ("version", version)];
    page.gauges(
        "highwater_node_info",
        "Node ID, cluster ID and version.",
        [(Labels::of(&labels), 1)],
    );
}

pub(in crate::metrics) fn add_broker(page: &mut Page, core: &Broker) {
    page.gauge(
        "kafka_server_kafkaserver_brokerstate",
        "Broker state: 1 starting, 2 fenced, 3 running, 6 and 7 shutting down.",
        state_number(core.lifecycle.state()),
    );
    page.gauge(
        "kafka_server_broker_metadata_metrics_last_applied_record_offset",
        "Offset of the last metadata record applied by this broker.",
        core.metadata().offset().get(),
    );
}

pub(in crate::metrics) fn add_request_log(page: &mut Page, log: &LineLog) {
    let (written, dropped) = log.counts();
    page.gauge("highwater_request_log_enabled", "Whether requests are logged.", log.is_on());
    page.counter("highwater_request_log_lines_total", "Requests logged.", written);
    page.counter(
        "highwater_request_log_dropped_total",
        "Request log lines dropped because the queue was full or the write failed.",
        dropped,
    );
}

/// Cumulative worker busy time at one scrape.
#[derive(Clone, Copy, Debug)]
pub struct BusySince {
    at: Instant,
    busy: Duration,
}

/// Exports the idle fraction of the workers since the previous scrape. One pool does the work of
/// Kafka's network and request handler threads, so both metrics have the same value. Nodes that
/// share a runtime also share the value.
pub(in crate::metrics) fn add_idle(
    page: &mut Page,
    runtime: &RuntimeMetrics,
    last: &mut Option<BusySince>,
    now: Instant,
) {
    let workers = runtime.num_workers();
    let busy = (0..workers).map(|worker| runtime.worker_total_busy_duration(worker)).sum();
    let since = last.replace(BusySince { at: now, busy });
    let since = since.unwrap_or(BusySince { at: Instant::ZERO, busy: Duration::ZERO });
    let available = now.since(since.at).as_secs_f64() * workers as f64;
    if available > 0.0 {
        let busy_part = busy.saturating_sub(since.busy).as_secs_f64() / available;
        let idle = (1.0 - busy_part).clamp(0.0, 1.0);
        let help = "Idle fraction of the worker threads since the last scrape.";
        page.gauge("kafka_network_socketserver_networkprocessoravgidlepercent", help, idle);
        let handlers = "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent";
        page.gauge(handlers, help, idle);
        page.gauge(&format!("{handlers}_oneminuterate"), help, idle);
    }
}
