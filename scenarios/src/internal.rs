//! Plumbing between Highwater's own crates, with no compatibility promise.

#[cfg(feature = "host")]
pub use crate::application::command::user_command;
#[cfg(feature = "host")]
pub use crate::application::lifetime::{Fate, Lifetime};
#[cfg(feature = "host")]
pub use crate::application::secrets::Secrets;
#[cfg(feature = "host")]
pub use crate::file::data::{Data, prepare_search};
pub use crate::file::limits::{Limits, parse_shape};
pub use crate::file::narration::HOLDS;
pub use crate::file::source::decode_text;
pub use crate::lesson::library::{TRACKS, Track};
pub use crate::output::baseline::derive_like;
pub use crate::output::fields::{check_pointer, may_ignore};
pub use crate::output::identity::{fingerprint, shown};
use crate::output::{Expectation, Record};
#[cfg(feature = "host")]
pub use crate::what_if::{Cause, Effect, Failure, Row, TARGETS, WhatIf};

/// The name of the step that produces an entry of the data file's input.
pub const STORED_INPUT: &str = "stored-input";
/// The name of the step that waits for a part of the output.
pub const AWAIT_OUTPUT: &str = "await-output";
/// The name of the step that produces such an entry gradually, beside the later steps.
pub const STREAM_INPUT: &str = "stream-input";
/// The name of the step that sleeps, and meanwhile restarts the instances that fail.
pub const SUPERVISE: &str = "supervise";
/// In a trigger's steps, this stands for the transactional id of the paused request.
pub const PAUSED_TRANSACTION: &str = "$paused.transaction";

/// The entry of `usual_warnings` for a service that always ignores SIGTERM.
pub const SHUTDOWN_HANGS: &str = "shutdown-hangs";

/// The instances of a run, the ids of its outages and of its faults on many requests, and whether
/// every broker accepted connections throughout.
#[cfg(feature = "host")]
pub fn lifetimes(run: &crate::file::ProgramRun) -> (&[Lifetime], &[u64], bool) {
    (&run.lifetimes, &run.long_faults, run.was_reachable)
}

/// Whether a step with `may_fail` has failed in the trigger with this name.
#[cfg(feature = "host")]
pub fn has_skipped_step(report: &crate::file::Report, trigger: Option<&String>) -> bool {
    report.faults.iter().any(|used| used.has_skipped_step && used.fault.name.as_ref() == trigger)
}

/// When each `await-output` step of a run ended, and how many expected records there were by then.
#[cfg(feature = "host")]
pub fn awaited_output(run: &crate::file::ProgramRun) -> &[(std::time::Duration, usize)] {
    &run.awaited
}

/// Whether a process outside a run's commands has held a connection with this client id.
#[cfg(feature = "host")]
pub fn is_outsider(run: &crate::file::ProgramRun, client_id: &str) -> bool {
    run.outsiders.contains(client_id)
}

/// The cluster at the end of a run.
#[cfg(feature = "host")]
pub fn final_snapshot(run: &crate::file::ProgramRun) -> Option<&testkit::model::Snapshot> {
    run.snapshot.as_ref()
}

/// The wall-clock time from which the entries of a run's journal count.
#[cfg(feature = "host")]
pub fn journal_origin(run: &crate::file::ProgramRun) -> Option<std::time::SystemTime> {
    run.journal_origin
}

/// Like [`ScenarioFile::report_real`](crate::file::ScenarioFile::report_real), on Apache Kafka.
#[cfg(feature = "host")]
pub fn report_on_kafka(
    file: &crate::file::ScenarioFile,
    first_port: Option<u16>,
    options: &crate::file::RunOptions<'_>,
) -> crate::file::Report {
    use testkit::real::{KafkaCluster, internal::start_kafka};
    let cluster = start_kafka(&file.cluster, first_port).map(testkit::harness::Harness::new);
    file.report_on_new(cluster, KafkaCluster::bootstrap, options, &mut |_| {})
}

/// The context of an error that a step of a file has caused.
#[derive(Debug)]
pub struct FailedStep {
    /// The file's name.
    pub origin: String,
    /// The step's line.
    pub line: usize,
}

impl std::fmt::Display for FailedStep {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.origin, self.line)
    }
}

/// The id that a record would have in `topic`, if it has the field.
pub fn id_in(expectation: &Expectation, topic: &str, record: &Record) -> Option<String> {
    expectation.id_in(topic, record).ok()
}

/// What to do instead of starting a program with `docker run`.
pub const CONTAINER_HELP: &str =
    "Instead of `docker run`, run Highwater inside the image; see docs/testing/explore-in-ci.md";
