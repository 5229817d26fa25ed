//! Per-API request metrics. Fetches are reported as `FetchConsumer` or `FetchFollower`, and
//! together as `Fetch`.

use protocol::ApiKey;
use replication::time::Instant;

use super::{HistogramSeries, add_histograms};
use crate::counting::Snapshot;
use crate::metrics::observer::Observer;
use crate::metrics::recent::RecentQuantiles;
use crate::metrics::requests::{KindSnapshot, Measure, RequestKind};
use crate::metrics::text::{Labels, Page};

/// Quantile windows by request name and measure, kept between scrapes.
pub type RecentRequests = RecentQuantiles<(&'static str, Measure)>;

/// The statistics for one value of the `request` label.
struct RequestSeries {
    name: &'static str,
    versions: Vec<(i16, u64)>,
    errors: Vec<(&'static str, u64)>,
    measures: Vec<Snapshot>,
}

pub(in crate::metrics) fn add(
    page: &mut Page,
    observer: &Observer,
    recent: &mut RecentRequests,
    now: Instant,
) {
    let numbers = observer.requests.numbers();
    let series = series(&numbers);
    let of = |series: &RequestSeries| Labels::of(&[("request", series.name)]);
    let requests: Vec<(Labels, u64)> = series
        .iter()
        .flat_map(|series| {
            let versions = series.versions.iter();
            versions
                .map(|(version, count)| (of(series).and("version", &version.to_string()), *count))
        })
        .collect();
    page.meters("kafka_network_requestmetrics_requests", "Completed requests.", &requests);
    let errors: Vec<(Labels, u64)> = series
        .iter()
        .flat_map(|series| {
            let errors = series.errors.iter();
            errors.map(|(error, count)| (of(series).and("error", error), *count))
        })
        .collect();
    let help = "Error codes in responses, at any nesting level, including NONE.";
    page.meters("kafka_network_requestmetrics_errors", help, &errors);
    for measure in Measure::ALL {
        add_measure(page, &series, measure, recent, now);
    }
    add_sessions(page, &numbers);
}

/// The metric name, help text and unit divisor of a measure.
fn describe(measure: Measure) -> (&'static str, &'static str, f64) {
    let prefix = |name| (name, 1000.0);
    let (name, divisor) = match measure {
        Measure::Total => prefix("kafka_network_requestmetrics_totaltimems"),
        Measure::Queue => prefix("kafka_network_requestmetrics_requestqueuetimems"),
        Measure::Local => prefix("kafka_network_requestmetrics_localtimems"),
        Measure::Remote => prefix("kafka_network_requestmetrics_remotetimems"),
        Measure::ResponseQueue => prefix("kafka_network_requestmetrics_responsequeuetimems"),
        Measure::Send => prefix("kafka_network_requestmetrics_responsesendtimems"),
        Measure::Throttle => prefix("kafka_network_requestmetrics_throttletimems"),
        Measure::RequestBytes => ("kafka_network_requestmetrics_requestbytes", 1.0),
        Measure::ResponseBytes => ("highwater_request_response_bytes", 1.0),
    };
    let help = match measure {
        Measure::Total => "Total request time, in milliseconds.",
        Measure::Queue => "Time the request waited for a worker or for memory, in milliseconds.",
        Measure::Local => "Time spent decoding and handling the request, in milliseconds.",
        Measure::Remote => {
            "Time spent waiting for other brokers, records or a deadline, in milliseconds."
        }
        Measure::ResponseQueue => {
            "Time the response waited for its connection task, in milliseconds."
        }
        Measure::Send => "Time spent encoding and sending the response, in milliseconds.",
        Measure::Throttle => "Throttle time imposed by quotas, in milliseconds.",
        Measure::RequestBytes => "Request size, in bytes.",
        Measure::ResponseBytes => "Response size, in bytes.",
    };
    (name, help, divisor)
}

fn add_measure(
    page: &mut Page,
    series: &[RequestSeries],
    measure: Measure,
    recent: &mut RecentRequests,
    now: Instant,
) {
    let (name, help, divisor) = describe(measure);
    let histograms = series.iter().map(|series| {
        let all = series.measures[measure as usize].clone();
        let recent = recent.recent((series.name, measure), &all, now);
        HistogramSeries { labels: Labels::of(&[("request", series.name)]), all, recent }
    });
    add_histograms(page, name, help, divisor, &histograms.collect::<Vec<_>>());
}

fn series(numbers: &[KindSnapshot]) -> Vec<RequestSeries> {
    let mut all: Vec<RequestSeries> = Vec::new();
    for numbers in numbers {
        for name in names_of(numbers.kind) {
            match all.iter_mut().find(|series| series.name == name) {
                Some(series) => series.add(numbers),
                None => {
                    let mut series = RequestSeries {
                        name,
                        versions: Vec::new(),
                        errors: Vec::new(),
                        measures: vec![Snapshot::default(); Measure::ALL.len()],
                    };
                    series.add(numbers);
                    all.push(series);
                }
            }
        }
    }
    all
}

/// The `request` label values that a kind contributes to.
fn names_of(kind: RequestKind) -> impl Iterator<Item = &'static str> {
    let origin = match (kind.api_key, kind.from_follower) {
        (ApiKey::Fetch, true) => Some("FetchFollower"),
        (ApiKey::Fetch, false) => Some("FetchConsumer"),
        _ => None,
    };
    [kind.api_key.name()].into_iter().chain(origin)
}

impl RequestSeries {
    fn add(&mut self, numbers: &KindSnapshot) {
        add_counts(&mut self.versions, numbers.versions.iter().copied());
        let errors = numbers.errors.iter();
        add_counts(&mut self.errors, errors.map(|(error, count)| (error.kafka_name(), *count)));
        for (own, other) in self.measures.iter_mut().zip(&numbers.measures) {
            own.add(other);
        }
    }
}

fn add_counts<K: PartialEq>(counts: &mut Vec<(K, u64)>, more: impl Iterator<Item = (K, u64)>) {
    for (key, count) in more {
        match counts.iter_mut().find(|(known, _)| *known == key) {
            Some((_, sum)) => *sum += count,
            None => counts.push((key, count)),
        }
    }
}

fn add_sessions(page: &mut Page, numbers: &[KindSnapshot]) {
    let sum = |incremental: bool, number: fn(&KindSnapshot) -> u64| -> u64 {
        let fetches = numbers.iter().filter(|numbers| numbers.kind.api_key == ApiKey::Fetch);
        fetches.filter(|numbers| numbers.kind.is_incremental == incremental).map(number).sum()
    };
    let of = |number: fn(&KindSnapshot) -> u64| {
        [("full", false), ("incremental", true)]
            .map(|(kind, is)| (Labels::of(&[("kind", kind)]), sum(is, number)))
    };
    page.counters(
        "highwater_fetch_session_requests_total",
        "Full and incremental fetch requests.",
        of(|numbers| numbers.measures[Measure::RequestBytes as usize].count()),
    );
    page.counters(
        "highwater_fetch_session_request_bytes_total",
        "Bytes in full and incremental fetch requests.",
        of(|numbers| numbers.measures[Measure::RequestBytes as usize].sum()),
    );
    page.counters(
        "highwater_fetch_session_response_bytes_total",
        "Bytes in responses to full and incremental fetch requests.",
        of(|numbers| numbers.measures[Measure::ResponseBytes as usize].sum()),
    );
}
