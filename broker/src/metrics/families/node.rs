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

/// The workers' counters at one scrape.
#[derive(Clone, Debug)]
pub struct BusySince {
    at: Instant,
    workers: Vec<WorkerTime>,
}

/// The counters of one worker. The runtime publishes busy time only between batches of tasks, so
/// it stands still while a worker is stuck, for example on a slow disk.
#[derive(Clone, Copy, Debug, Default)]
struct WorkerTime {
    published: Duration,
    /// How often the worker has parked or unparked; even while it is active.
    transitions: u64,
    /// Busy time reported so far. It is ahead of `published` while the worker is stuck.
    reported: Duration,
}

impl WorkerTime {
    /// Takes the current counters, and returns the busy part of the `elapsed` time.
    fn advance(&mut self, published: Duration, transitions: u64, elapsed: Duration) -> Duration {
        let is_stuck = transitions.is_multiple_of(2)
            && (published, transitions) == (self.published, self.transitions);
        let reported = if is_stuck { self.reported + elapsed } else { published };
        let busy = reported.saturating_sub(self.reported).min(elapsed);
        *self = WorkerTime { published, transitions, reported };
        busy
    }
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
    let last = last.get_or_insert_with(|| BusySince {
        at: Instant::ZERO,
        workers: vec![WorkerTime::default(); runtime.num_workers()],
    });
    let elapsed = now.since(std::mem::replace(&mut last.at, now));
    let mut busy = Duration::ZERO;
    for (index, worker) in last.workers.iter_mut().enumerate() {
        let published = runtime.worker_total_busy_duration(index);
        busy += worker.advance(published, runtime.worker_park_unpark_count(index), elapsed);
    }
    let available = elapsed.as_secs_f64() * last.workers.len() as f64;
    if available > 0.0 {
        let idle = (1.0 - busy.as_secs_f64() / available).clamp(0.0, 1.0);
        let help = "Idle fraction of the worker threads since the last scrape.";
        page.gauge("kafka_network_socketserver_networkprocessoravgidlepercent", help, idle);
        let handlers = "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent";
        page.gauge(handlers, help, idle);
        page.gauge(&format!("{handlers}_oneminuterate"), help, idle);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stuck_worker_is_busy_while_it_is_stuck_and_not_afterwards() {
        let seconds = Duration::from_secs;
        let mut worker = WorkerTime::default();
        // Working, parked throughout, woken, stuck for two intervals, and then mostly parked.
        let scrapes = [(3, 5), (3, 5), (4, 8), (4, 8), (4, 8), (26, 9)];
        let busy = scrapes.map(|(published, transitions)| {
            worker.advance(seconds(published), transitions, seconds(10)).as_secs()
        });
        assert_eq!(busy, [3, 0, 1, 10, 10, 2]);
    }
}
