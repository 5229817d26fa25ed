//! Metric definitions, one file per subject. Names and labels match what the usual JMX exporter
//! rules produce for Kafka's MBeans. Metrics with no Kafka equivalent start with `highwater_`.

pub(super) mod controller;
pub(super) mod fetchers;
pub(super) mod groups;
pub(super) mod network;
pub(super) mod node;
pub(super) mod partitions;
pub(super) mod replicas;
pub(super) mod requests;
pub(super) mod share;
pub(super) mod topics;

use crate::counting::Snapshot;
use crate::metrics::text::{Labels, Page};

/// The quantiles that Kafka's histograms report.
const QUANTILES: [(&str, f64); 6] = [
    ("0.50", 0.5),
    ("0.75", 0.75),
    ("0.95", 0.95),
    ("0.98", 0.98),
    ("0.99", 0.99),
    ("0.999", 0.999),
];

/// One labelled series of a histogram.
struct HistogramSeries {
    labels: Labels,
    /// All values since startup.
    all: Snapshot,
    /// Values in the sliding window.
    recent: Snapshot,
}

/// Exports recent quantiles plus a cumulative `_count` and `_sum`. Values are divided by `divisor`.
fn add_histograms(
    page: &mut Page,
    name: &str,
    help: &str,
    divisor: f64,
    histograms: &[HistogramSeries],
) {
    let quantiles = histograms.iter().flat_map(|series| {
        QUANTILES.map(|(label, quantile)| {
            let value = series.recent.quantile(quantile);
            let value = value.map_or(f64::NAN, |value| value / divisor);
            (series.labels.and("quantile", label), value)
        })
    });
    page.gauges(name, &format!("{help} Quantiles over the last 5 to 10 minutes."), quantiles);
    let counts = histograms.iter().map(|series| (series.labels.clone(), series.all.count()));
    page.counters(&format!("{name}_count"), &format!("{help} Number of observations."), counts);
    let sums =
        histograms.iter().map(|series| (series.labels.clone(), series.all.sum() as f64 / divisor));
    page.counters(&format!("{name}_sum"), &format!("{help} Sum of observations."), sums);
}
