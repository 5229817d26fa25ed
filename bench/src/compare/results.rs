//! Collects the measurements of a comparison and prints them as Markdown.

use std::collections::BTreeMap;

use anyhow::Result;

use super::clusters::Subject;
use super::plot::Series;
use super::statistics::{Summary, ratios};
use super::workloads::Workload;
use crate::table::{self, Column};

/// One row of the results.
#[derive(Clone, PartialEq)]
pub struct Metric {
    pub label: String,
    /// Whether lower values are better.
    is_cost: bool,
}

impl Metric {
    fn rate(label: &str) -> Metric {
        Metric { label: label.to_owned(), is_cost: false }
    }

    fn cost(label: &str) -> Metric {
        Metric { label: label.to_owned(), is_cost: true }
    }

    pub fn of_start() -> Vec<Metric> {
        vec![
            Metric::cost("Start to `ready`, ms"),
            Metric::cost("Start to the first acks=all record, ms"),
            Metric::cost("Idle RSS of three nodes, MB"),
            Metric::cost("Idle proportional set size of three nodes, MB"),
        ]
    }

    pub fn of_idle() -> Vec<Metric> {
        vec![Metric::cost("Idle CPU of three nodes, % of a core")]
    }

    pub fn of_groups() -> Vec<Metric> {
        vec![
            Metric::cost("1,000 groups of 10 members stabilize, s"),
            Metric::cost("Cluster CPU for their heartbeats, % of a core"),
            Metric::cost("Heartbeat p50, ms"),
            Metric::cost("Heartbeat p99, ms"),
            Metric::cost("RSS of three nodes with the groups, MB"),
        ]
    }

    pub fn of_failover() -> Vec<Metric> {
        vec![Metric::cost("Leader kill to the next acks=all write, ms")]
    }

    /// The metrics of a workload, in the order of its measured values.
    pub fn of(workload: Workload) -> Vec<Metric> {
        match workload {
            Workload::ProduceSmall => vec![
                Metric::rate("Produce, 1 KB batches, requests/s"),
                Metric::cost("Cluster CPU per 1 KB request, microseconds"),
                Metric::cost("Produce, 1 KB batches, p99 in ms"),
            ],
            Workload::ProduceLarge => vec![
                Metric::rate("Produce, 64 KB batches, MB/s"),
                Metric::cost("Produce, 64 KB batches, p99 in ms"),
            ],
            Workload::ProducePaced { megabytes_per_second } => {
                let load = format!("Produce, 64 KB batches, {megabytes_per_second} MB/s offered");
                vec![
                    Metric::rate(&format!("{load}, MB/s")),
                    Metric::cost(&format!("{load}, p50 in ms")),
                    Metric::cost(&format!("{load}, p99 in ms")),
                ]
            }
            Workload::Tail => vec![
                Metric::cost("Producer to waiting consumer, p50 in ms"),
                Metric::cost("Producer to waiting consumer, p99 in ms"),
            ],
            Workload::Fetch => vec![Metric::rate("Fetch, two consumers, MB/s")],
            Workload::FetchWide => vec![Metric::rate("Fetch, 50 MB responses, MB/s")],
            Workload::CatchUp => vec![Metric::rate("Follower catch-up, MB/s")],
            Workload::Busy { idle, with_consumer } => vec![Metric::busy(idle, with_consumer)],
        }
    }

    fn busy(idle: i32, with_consumer: bool) -> Metric {
        let beside = match idle {
            0 => "alone".to_owned(),
            _ => format!("beside {} idle", with_separators(idle as u64)),
        };
        let consumer = if with_consumer { ", with a consumer of all" } else { "" };
        Metric::rate(&format!("One busy partition {beside}{consumer}, requests/s"))
    }
}

/// The value of each round, or `None` after a failure.
type Cell = Option<Vec<f64>>;

pub struct Results {
    /// The name of [`Subject::Reference`], if there is one.
    reference: Option<String>,
    rows: Vec<(Metric, BTreeMap<Subject, Cell>)>,
    notes: Vec<String>,
}

impl Results {
    pub fn new(reference: Option<String>) -> Results {
        Results { reference, rows: Vec::new(), notes: Vec::new() }
    }

    /// Adds a line below the tables.
    pub fn note(&mut self, text: String) {
        eprintln!("{text}");
        self.notes.push(text);
    }

    /// Adds one round's value of each metric. A failure discards the subject's other rounds.
    pub fn record(&mut self, metrics: &[Metric], subject: Subject, values: Result<Vec<f64>>) {
        let name = self.name(subject).to_owned();
        if let Err(error) = &values {
            self.note(format!("Failed: {name}: {}: {error:#}.", metrics[0].label));
        }
        for (index, metric) in metrics.iter().enumerate() {
            let row =
                self.rows.iter().position(|(known, _)| known == metric).unwrap_or_else(|| {
                    self.rows.push((metric.clone(), BTreeMap::new()));
                    self.rows.len() - 1
                });
            match (self.rows[row].1.entry(subject).or_insert(Some(Vec::new())), &values) {
                (Some(rounds), Ok(values)) => {
                    eprintln!("{name}: {}: {}", metric.label, number(values[index]));
                    rounds.push(values[index]);
                }
                (cell, _) => *cell = None,
            }
        }
    }

    pub fn has_failed(&self, metric: &Metric, subject: Subject) -> bool {
        matches!(self.cell(metric, subject), Some(None))
    }

    /// Whether anything failed other than the reference system.
    pub fn has_own_failure(&self) -> bool {
        let mut cells = self.rows.iter().flat_map(|(_, cells)| cells);
        cells.any(|(subject, cell)| *subject != Subject::Reference && cell.is_none())
    }

    fn name(&self, subject: Subject) -> &str {
        match subject {
            Subject::Reference => self.reference.as_deref().unwrap_or("Reference"),
            Subject::Highwater => "Highwater",
            Subject::Baseline => "Baseline",
        }
    }

    fn cell(&self, metric: &Metric, subject: Subject) -> Option<&Cell> {
        self.rows.iter().find(|(known, _)| known == metric)?.1.get(&subject)
    }

    fn rounds(&self, metric: &Metric, subject: Subject) -> &[f64] {
        self.cell(metric, subject).and_then(Option::as_deref).unwrap_or_default()
    }

    fn text(&self, metric: &Metric, subject: Subject) -> String {
        if self.has_failed(metric, subject) {
            return "failed".to_owned();
        }
        describe(self.rounds(metric, subject), number)
    }

    /// How many times better Highwater is than `other`, in each round.
    fn advantage(&self, metric: &Metric, other: Subject) -> Vec<f64> {
        let (own, other) = (self.rounds(metric, Subject::Highwater), self.rounds(metric, other));
        if metric.is_cost { ratios(other, own) } else { ratios(own, other) }
    }

    /// Columns for `other`, Highwater and their ratio.
    fn columns<'a>(
        &self,
        metrics: impl Iterator<Item = &'a Metric>,
        other: Subject,
        heading: &str,
        format: fn(f64) -> String,
    ) -> [Column; 3] {
        let mut columns = [self.name(other), "Highwater", heading].map(Column::new);
        for metric in metrics {
            let ratio = describe(&self.advantage(metric, other), format);
            let cells = [self.text(metric, other), self.text(metric, Subject::Highwater), ratio];
            for (column, cell) in columns.iter_mut().zip(cells) {
                column.push(metric.label.clone(), cell);
            }
        }
        columns
    }

    pub fn print(&self) {
        let metrics = || self.rows.iter().map(|(metric, _)| metric);
        let times = |ratio| format!("{}x", number(ratio));
        let columns = self.columns(metrics(), Subject::Reference, "Highwater's advantage", times);
        table::print(if self.reference.is_some() { &columns[..] } else { &columns[1..2] });
        let has_baseline = |metric: &&Metric| self.cell(metric, Subject::Baseline).is_some();
        if metrics().any(|metric| has_baseline(&metric)) {
            let percent = |share: f64| format!("{:.0}%", share * 100.0);
            let metrics = metrics().filter(has_baseline);
            table::print(&self.columns(metrics, Subject::Baseline, "Share of baseline", percent));
            println!(
                "\nThe baseline for produce is three bare processes that replicate to files, and for \
                 fetch a bare `sendfile` loop. For the busy partition it is the same load on a \
                 second Highwater cluster without idle partitions, where the consumer reads only \
                 the busy one."
            );
        }
        println!();
        for note in &self.notes {
            println!("- {note}");
        }
        println!();
    }

    /// The busy partition's throughput alone and beside each total, for each subject.
    pub fn idle_series(&self, totals: &[i32]) -> Vec<Series> {
        let series = |subject| {
            let points = [0].iter().chain(totals).filter_map(|idle| {
                Some((*idle, Summary::of(self.rounds(&Metric::busy(*idle, false), subject))?))
            });
            let name = match subject {
                Subject::Baseline => "Highwater without idle partitions, same rounds",
                _ => self.name(subject),
            };
            Series { subject, name: name.to_owned(), points: points.collect() }
        };
        let all = [Subject::Baseline, Subject::Highwater, Subject::Reference].map(series);
        all.into_iter().filter(|series| !series.points.is_empty()).collect()
    }
}

/// Formats values as `median (min to max)`.
fn describe(values: &[f64], format: fn(f64) -> String) -> String {
    match Summary::of(values) {
        None => "-".to_owned(),
        Some(only) if values.len() == 1 => format(only.median),
        Some(Summary { median, min, max }) => {
            format!("{} ({} to {})", format(median), format(min), format(max))
        }
    }
}

/// Formats a positive value with at least three significant digits.
pub fn number(value: f64) -> String {
    match value {
        ..10.0 => format!("{value:.2}"),
        10.0..100.0 => format!("{value:.1}"),
        _ => with_separators(value.round() as u64),
    }
}

pub fn with_separators(value: u64) -> String {
    match value {
        ..1000 => value.to_string(),
        _ => format!("{},{:03}", with_separators(value / 1000), value % 1000),
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn cells_show_the_median_and_range() {
        assert_eq!(describe(&[1_002_003.4, 2.5, 45.67], number), "45.7 (2.50 to 1,002,003)");
        assert_eq!(describe(&[999.6], number), "1,000");
        assert_eq!(describe(&[], number), "-");
    }

    #[test]
    fn a_lower_cost_is_an_advantage() {
        let (mut results, metrics) = (Results::new(None), Metric::of(Workload::ProduceSmall));
        results.record(&metrics, Subject::Reference, Ok(vec![100., 600., 1.]));
        results.record(&metrics, Subject::Highwater, Ok(vec![400., 200., 1.]));
        assert_eq!(results.advantage(&metrics[0], Subject::Reference), [4.]);
        assert_eq!(results.advantage(&metrics[1], Subject::Reference), [3.]);
    }

    #[test]
    fn a_failure_affects_only_its_own_cell() {
        let (mut results, metrics) = (Results::new(None), Metric::of(Workload::Fetch));
        results.record(&metrics, Subject::Reference, Ok(vec![100.]));
        results.record(&metrics, Subject::Highwater, Ok(vec![400.]));
        results.record(&metrics, Subject::Reference, Err(anyhow!("timed out")));
        assert_eq!(results.text(&metrics[0], Subject::Reference), "failed");
        assert_eq!(results.text(&metrics[0], Subject::Highwater), "400");
        assert!(results.advantage(&metrics[0], Subject::Reference).is_empty());
        assert!(!results.has_own_failure());
        results.record(&metrics, Subject::Highwater, Err(anyhow!("timed out")));
        assert!(results.has_own_failure());
    }
}
