//! `bench compare`: Highwater against a warm Kafka, in interleaved rounds.
//!
//! Startup is measured first. Then Kafka is warmed ([`warm_up`]), and each workload ([`workloads`])
//! runs for several rounds on clusters that take turns on the machine ([`clusters`]). A shared
//! machine's speed drifts, so every ratio is taken between measurements of the same round.

mod catch_up;
mod clusters;
pub mod compat;
mod consumer;
pub mod floor;
mod groups;
mod lifecycle;
mod plot;
mod requests;
mod results;
mod statistics;
mod warm_up;
mod workloads;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum, value_parser};

use crate::machine;
use crate::system::{KAFKA_NAME, Programs, System};
use clusters::{Clusters, Subject};
use results::{Metric, Results};
use workloads::{Job, Workload};

const NODES: usize = 3;

/// The values of `--only`.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Part {
    /// Start time and idle memory of three nodes
    Start,
    /// Produce with 1 KB batches, and the cluster's CPU time per request
    #[value(alias = "requests")]
    ProduceSmall,
    /// Produce with 64 KB batches
    #[value(alias = "produce")]
    ProduceLarge,
    /// Latency of 64 KB batches at each offered load
    ProducePaced,
    /// Two consumers, and a bare sendfile loop
    Fetch,
    /// The same with six partitions and responses of up to 50 MB, which the consumers copy
    FetchWide,
    /// A follower that was paused catches up
    CatchUp,
    /// One busy partition alone
    Busy,
    /// One busy partition alone, and beside each number of idle partitions
    IdlePartitions,
    /// One busy partition beside the largest number, with a consumer assigned to all partitions
    Consumer,
    /// Latency from a producer to a waiting consumer; runs only if named
    Tail,
    /// CPU use of a new, idle cluster; runs only if named
    Idle,
    /// 1,000 consumer groups on a new cluster; runs only if named
    Groups,
    /// SIGKILL of a leader in a new cluster; runs only if named
    Failover,
}

#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    programs: Programs,
    /// Measure only Highwater
    #[arg(long)]
    no_kafka: bool,
    /// Measure only Kafka
    #[arg(long, conflicts_with_all = ["no_kafka", "against"])]
    no_highwater: bool,
    /// Compare with this Highwater binary instead of Kafka
    #[arg(long, value_name = "BINARY")]
    against: Option<PathBuf>,
    /// Run only these workloads, separated by commas
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// Measurements of each workload on each system
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Duration of each measurement
    #[arg(long = "seconds", value_name = "SECONDS", default_value = "3")]
    #[arg(value_parser = crate::parse_seconds)]
    duration: Duration,
    /// Warm Kafka for at least this long
    #[arg(long, value_name = "SECONDS", default_value = "240", value_parser = crate::parse_seconds)]
    min_warm_up: Duration,
    /// Stop warming Kafka after this long, even if its throughput is not flat
    #[arg(long, value_name = "SECONDS", default_value = "900", value_parser = crate::parse_seconds)]
    max_warm_up: Duration,
    /// Offered loads of produce-paced in MB/s, separated by commas
    #[arg(long, value_name = "MB_PER_SECOND", value_delimiter = ',', default_value = "50,100")]
    #[arg(value_parser = value_parser!(u16).range(1..))]
    offered_load: Vec<u16>,
    /// Numbers of idle partitions, separated by commas and in increasing order
    #[arg(long, value_delimiter = ',', default_value = "1000,4000,10000")]
    #[arg(value_parser = value_parser!(i32).range(1..))]
    idle_partitions: Vec<i32>,
    /// Measure Kafka beside at most this many idle partitions
    #[arg(long, value_name = "PARTITIONS", default_value_t = 4000)]
    kafka_idle_limit: i32,
    /// Size of the log that is fetched, and of the follower's backlog
    #[arg(long, default_value_t = catch_up::MEGABYTES as u16)]
    #[arg(value_parser = value_parser!(u16).range(1..=1000))]
    megabytes: u16,
    /// Write an SVG plot of throughput against idle partitions to this file
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
    /// Run even if this program is a debug build
    #[arg(long)]
    allow_debug: bool,
}

impl Options {
    fn selects(&self, part: Part) -> bool {
        // The busy partition alone is the first point of the idle partitions' curve.
        let is_implied = part == Part::Busy && self.only.contains(&Part::IdlePartitions);
        let is_default = !matches!(part, Part::Tail | Part::Idle | Part::Groups | Part::Failover);
        (self.only.is_empty() && is_default) || self.only.contains(&part) || is_implied
    }

    fn uses_kafka(&self) -> bool {
        !self.no_kafka && self.against.is_none()
    }

    fn needs_load(&self) -> bool {
        self.only.is_empty()
            || self.only.iter().any(|part| {
                !matches!(part, Part::Start | Part::Idle | Part::Groups | Part::Failover)
            })
    }

    fn validate(&self) -> Result<()> {
        ensure!(
            self.allow_debug || !cfg!(debug_assertions),
            "this is a debug build, whose figures mean nothing; use bench/run or --allow-debug"
        );
        ensure!(!self.duration.is_zero(), "--seconds must be greater than 0");
        ensure!(
            self.min_warm_up <= self.max_warm_up,
            "--min-warm-up ({:?}) exceeds --max-warm-up ({:?}); set both",
            self.min_warm_up,
            self.max_warm_up
        );
        ensure!(
            self.idle_partitions.is_sorted_by(|earlier, later| earlier < later),
            "--idle-partitions must increase, but is {:?}",
            self.idle_partitions
        );
        for binary in [&self.programs.highwater()?].into_iter().chain(&self.against) {
            ensure!(
                binary.is_file(),
                "{} is not a file; name a Highwater binary",
                binary.display()
            );
        }
        if let Some(path) = &self.plot {
            ensure!(
                self.selects(Part::IdlePartitions),
                "--plot needs the idle-partitions workload; add it to --only"
            );
            let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
            ensure!(
                directory.is_none_or(|directory| directory.is_dir()),
                "the directory of --plot {} does not exist; create it first",
                path.display()
            );
        }
        Ok(())
    }
}

pub fn run(options: &Options) -> Result<()> {
    options.validate()?;
    let started = Instant::now();
    let reference = match &options.against {
        Some(binary) => Some(binary.display().to_string()),
        None => options.uses_kafka().then(|| KAFKA_NAME.to_owned()),
    };
    let mut run = Run { options, clusters: Clusters::default(), results: Results::new(reference) };
    run.results.note(format!("Load average before the run: {}.", machine::load_average()));
    let outcome = run.measure();
    let Run { clusters, mut results, .. } = run;
    drop(clusters);

    results.note(format!(
        "Cells show the median and range of {} rounds of {:?}. Ratios and shares are taken within \
         each round, so their median can differ from the ratio of the medians. The run took {:.1} \
         minutes.",
        options.rounds,
        options.duration,
        started.elapsed().as_secs_f64() / 60.0
    ));
    results.print();
    outcome?;
    if let Some(path) = &options.plot {
        let svg = plot::render(&results.idle_series(&options.idle_partitions))?;
        std::fs::write(path, svg).with_context(|| format!("cannot write {}", path.display()))?;
    }
    ensure!(!results.has_own_failure(), "a workload failed on Highwater; see the notes above");
    Ok(())
}

struct Run<'a> {
    options: &'a Options,
    clusters: Clusters,
    results: Results,
}

impl Run<'_> {
    fn measure(&mut self) -> Result<()> {
        let options = self.options;
        let binary = options.programs.highwater()?;
        let mut binaries = Vec::new();
        binaries.extend((!options.no_highwater).then_some((Subject::Highwater, &binary)));
        binaries.extend(options.against.iter().map(|other| (Subject::Reference, other)));
        if options.selects(Part::Start) {
            self.on_new_clusters(&binaries, &Metric::of_start(), |system| {
                lifecycle::start(system, options.duration)
            });
        }
        for (part, metrics, measure) in [
            (Part::Idle, Metric::of_idle(), lifecycle::idle as fn(&mut System) -> _),
            (Part::Groups, Metric::of_groups(), groups::measure),
            (Part::Failover, Metric::of_failover(), lifecycle::failover),
        ] {
            if !options.selects(part) {
                continue;
            }
            let once_started = |system: &mut System| {
                lifecycle::start(system, Duration::ZERO).and_then(|_| measure(system))
            };
            self.on_new_clusters(&binaries, &metrics, once_started);
            if options.uses_kafka() {
                let system = System::kafka(&options.programs.refkafka(), NODES, &[]);
                let values = system.and_then(|mut system| once_started(&mut system));
                self.results.record(&metrics, Subject::Reference, values);
                self.results.note(format!("Kafka ran once and cold for \"{}\".", metrics[0].label));
            }
        }
        if options.uses_kafka()
            && (options.selects(Part::Start) || options.needs_load())
            && let Err(error) = self.start_kafka()
        {
            self.clusters.retire(Subject::Reference, &error);
            self.results.note(format!("Kafka could not be started and warmed: {error:#}."));
        }
        if !options.needs_load() {
            return Ok(());
        }
        for (subject, binary) in binaries {
            self.clusters.start_highwater(subject, binary)?;
        }
        let produce = [
            (Part::ProduceSmall, Workload::ProduceSmall),
            (Part::ProduceLarge, Workload::ProduceLarge),
        ];
        let paced = options.offered_load.iter().map(|&megabytes_per_second| {
            (Part::ProducePaced, Workload::ProducePaced { megabytes_per_second })
        });
        let others = [
            (Part::Fetch, Workload::Fetch),
            (Part::FetchWide, Workload::FetchWide),
            (Part::CatchUp, Workload::CatchUp),
            (Part::Tail, Workload::Tail),
            (Part::Busy, Workload::Busy { idle: 0, with_consumer: false }),
        ];
        for (part, workload) in produce.into_iter().chain(paced).chain(others) {
            if options.selects(part) {
                self.rounds(workload);
            }
        }
        if options.selects(Part::IdlePartitions) || options.selects(Part::Consumer) {
            self.clusters.start_highwater(Subject::Baseline, &binary)?;
            self.beside_idle_partitions();
        }
        Ok(())
    }

    /// Measures a new cluster of each binary in each round.
    fn on_new_clusters(
        &mut self,
        binaries: &[(Subject, &PathBuf)],
        metrics: &[Metric],
        measure: impl Fn(&mut System) -> Result<Vec<f64>>,
    ) {
        for round in 0..self.options.rounds {
            for (subject, binary) in statistics::round_order(binaries, round) {
                let values = System::highwater(binary, NODES, &[])
                    .and_then(|mut system| measure(&mut system));
                self.results.record(metrics, subject, values);
            }
        }
    }

    /// Kafka starts only once, because every start needs a new warm-up.
    fn start_kafka(&mut self) -> Result<()> {
        let options = self.options;
        let mut system = clusters::launch_kafka(&options.programs.refkafka())?;
        let values = lifecycle::start(&mut system, options.duration)?;
        if options.selects(Part::Start) {
            self.results.record(&Metric::of_start(), Subject::Reference, Ok(values));
        }
        if options.needs_load() {
            system.delete_topic(lifecycle::FIRST_TOPIC)?;
            self.results.note(warm_up::run(&system, options.min_warm_up, options.max_warm_up)?);
            self.clusters.add(Subject::Reference, system);
        }
        Ok(())
    }

    fn beside_idle_partitions(&mut self) {
        let options = self.options;
        let mut totals = &options.idle_partitions[..];
        if !options.selects(Part::IdlePartitions) {
            totals = &totals[totals.len().saturating_sub(1)..];
        }
        let mut created = 0;
        for &idle in totals {
            if options.uses_kafka() && idle > options.kafka_idle_limit {
                self.clusters.remove(Subject::Reference);
            }
            for subject in self.clusters.subjects(false) {
                let system = self.clusters.activate(subject);
                if let Err(error) = system.and_then(|it| workloads::add_idle(it, created..idle)) {
                    self.clusters.retire(subject, &error);
                }
            }
            created = idle;
            if options.selects(Part::IdlePartitions) {
                self.rounds(Workload::Busy { idle, with_consumer: false });
            }
        }
        if options.selects(Part::Consumer) {
            self.rounds(Workload::Busy { idle: created, with_consumer: true });
        }
    }

    /// Measures a workload on every cluster. A failure ends it only for the cluster that failed.
    fn rounds(&mut self, workload: Workload) {
        let Run { options, clusters, results } = self;
        let metrics = Metric::of(workload);
        let mut jobs = Vec::new();
        for subject in clusters.subjects(matches!(workload, Workload::Busy { idle: 1.., .. })) {
            let prepared = clusters.activate(subject).and_then(|system| {
                let job = Job::prepare(system, workload, options.megabytes.into())?;
                system.flush()?;
                Ok((job.floor(system).filter(|_| subject == Subject::Highwater), job))
            });
            match prepared {
                Ok((floor, job)) => {
                    jobs.push((subject, job));
                    jobs.extend(floor.map(|job| (Subject::Baseline, job)));
                }
                Err(error) => results.record(&metrics, subject, Err(error)),
            }
        }
        for round in 0..options.rounds {
            for (subject, job) in statistics::round_order(&jobs, round) {
                if !results.has_failed(&metrics[0], subject) {
                    let is_floor = subject == Subject::Baseline && !matches!(job, Job::Busy { .. });
                    let system = if is_floor {
                        clusters.paused(Subject::Highwater)
                    } else {
                        clusters.activate(subject)
                    };
                    let values = system.and_then(|system| job.measure(system, options.duration));
                    results.record(&metrics, subject, values);
                }
            }
        }
        for (subject, job) in jobs {
            let Some(topic) = job.topic() else { continue };
            // A topic that remained would count as idle partitions in the next workload.
            if let Err(error) = clusters.activate(subject).and_then(|it| it.delete_topic(topic)) {
                clusters.retire(subject, &error);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn the_idle_partitions_curve_starts_at_zero() {
        let selects_busy = |only| {
            let command = crate::Command::parse_from(["bench", "compare", "--only", only]);
            matches!(command, crate::Command::Compare(options) if options.selects(Part::Busy))
        };
        assert!(selects_busy("idle-partitions"));
        assert!(!selects_busy("fetch"));
    }
}
