//! Replica fetcher metrics: throughput and lag of this broker as a follower.

use std::time::Duration;

use protocol::{NodeId, TopicPartition};
use replication::time::Instant;

use crate::metrics::recent::DecayingRates;
use crate::metrics::text::{Labels, Page};

/// A snapshot of one replica fetcher.
#[derive(Clone, Debug)]
pub struct FetcherReport {
    /// The leader it fetches from.
    pub leader: NodeId,
    /// Its index among the fetchers for that leader.
    pub fetcher_id: u32,
    /// The leader's address, if known.
    pub endpoint: Option<(String, u16)>,
    /// Completed fetch requests.
    pub requests: u64,
    /// Bytes of records fetched.
    pub bytes: u64,
    /// Partitions that failed and are not fetched until they are assigned again.
    pub failed_partitions: usize,
    /// Whether its task exited unexpectedly.
    pub is_dead: bool,
    /// Lag in records per partition; `None` before the first fetch.
    pub lags: Vec<(TopicPartition, Option<i64>)>,
}

/// Request rates per fetcher, kept between scrapes.
pub type FetchRates = DecayingRates<(NodeId, u32)>;

/// Kafka's `MinFetchRate` is a one-minute rate.
pub(in crate::metrics) fn fetch_rates() -> FetchRates {
    DecayingRates::over(Duration::from_secs(60))
}

pub(in crate::metrics) fn add(
    page: &mut Page,
    reports: &[FetcherReport],
    rates: &mut FetchRates,
    now: Instant,
    start: Instant,
) {
    let manager = |name: &str| format!("kafka_server_replicafetchermanager_{name}");
    let label = || Labels::of(&[("clientId", "Replica")]);
    let lags = reports.iter().flat_map(|report| &report.lags);
    let most = lags.filter_map(|(_, lag)| *lag).max().unwrap_or(0);
    let help = "Maximum lag of any follower replica on this broker, in records.";
    page.gauges(&manager("maxlag"), help, [(label(), most)]);
    rates.retain(|(leader, id)| {
        reports.iter().any(|report| (report.leader, report.fetcher_id) == (*leader, *id))
    });
    let per_second = reports
        .iter()
        .map(|report| rates.rate((report.leader, report.fetcher_id), report.requests, now, start));
    let least = per_second.fold(f64::INFINITY, f64::min);
    let least = if least.is_finite() { least } else { 0.0 };
    let help = "Requests per second of the slowest fetcher, one-minute average.";
    page.gauges(&manager("minfetchrate"), help, [(label(), least)]);
    let failed: usize = reports.iter().map(|report| report.failed_partitions).sum();
    let help = "Partitions that failed and are not being fetched.";
    page.gauges(&manager("failedpartitionscount"), help, [(label(), failed)]);
    let dead = reports.iter().filter(|report| report.is_dead).count();
    page.gauges(
        &manager("deadthreadcount"),
        "Fetchers that exited unexpectedly.",
        [(label(), dead)],
    );
    add_each(page, reports);
}

fn add_each(page: &mut Page, reports: &[FetcherReport]) {
    let client = |report: &FetcherReport| {
        format!("ReplicaFetcherThread-{}-{}", report.fetcher_id, report.leader)
    };
    let of = |value: fn(&FetcherReport) -> u64| -> Vec<(Labels, u64)> {
        let known = reports.iter().filter_map(|report| {
            let (host, port) = report.endpoint.as_ref()?;
            let labels = Labels::of(&[
                ("clientId", &client(report)),
                ("brokerHost", host),
                ("brokerPort", &port.to_string()),
            ]);
            Some((labels, value(report)))
        });
        known.collect()
    };
    let stats = "kafka_server_fetcherstats";
    page.meters(
        &format!("{stats}_requests"),
        "Completed fetch requests.",
        &of(|report| report.requests),
    );
    page.meters(&format!("{stats}_bytes"), "Bytes of records fetched.", &of(|report| report.bytes));
    let lags = reports.iter().flat_map(|report| {
        let client = client(report);
        report.lags.iter().filter_map(move |(partition, lag)| {
            let labels = Labels::of(&[
                ("clientId", &client),
                ("topic", &partition.topic),
                ("partition", &partition.partition.to_string()),
            ]);
            Some((labels, (*lag)?))
        })
    });
    page.gauges(
        "kafka_server_fetcherlagmetrics_consumerlag",
        "Lag behind the leader's high watermark, in records.",
        lags.collect::<Vec<_>>(),
    );
}
