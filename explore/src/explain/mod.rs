//! Explains a failed run from its journal. Everything here is pure.
//!
//! Each rule matches a pattern of requests, and states only what the journal shows. If none
//! matches, the explanation says what happened and names no cause.
//!
//! | file | responsibility |
//! |---|---|
//! | `history.rs` | queries on the program's requests |
//! | `sources.rs` | the input record behind each output record |
//! | `stage.rs` | the stage and the service that are to blame |
//! | `lost.rs` | rules for missing records |
//! | `repeated.rs` | rules for duplicated, reordered and unexpected records |
//! | `rewind.rs` | whether a consumer stalled during a rewind |
//! | `share.rs` | rules for the input of share groups |
//! | `stall.rs` | stalls and crash loops |
//! | `unfinished.rs` | open transactions, failed checks, and runs that match no rule |

mod history;
mod lost;
mod repeated;
mod rewind;
mod share;
mod sources;
mod stage;
mod stall;
#[cfg(test)]
pub(crate) mod tests;
mod unfinished;

use std::fmt;

use scenarios::file::{ProgramRun, printable};
use scenarios::internal::{Lifetime, lifetimes};
use scenarios::output::{Comparison, Violation, ViolationKind};
use serde::{Deserialize, Serialize};
use testkit::model::internal::{Call, ClientHistory, MAIN_SERVICE, program_calls};
use testkit::model::journal::{Entry, has_failed};

use self::history::History;
use self::stage::{Flow, Stage};
pub(crate) use self::unfinished::describe;

/// The rules are tried on this many of a violation's records.
const MAX_TRIED_RECORDS: usize = 50;

/// All that a verdict and its explanation are derived from.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Recording {
    /// The verdict.
    pub comparison: Comparison,
    /// The number of entries that the journal has lost.
    #[serde(default)]
    pub dropped_entries: u64,
    /// The journal, followed by the requests that never ended.
    pub journal: Vec<Entry>,
    /// Each start of an instance.
    #[serde(default)]
    pub(crate) lifetimes: Vec<Lifetime>,
    /// The ids of the run's outages, and of its faults on many requests.
    #[serde(default)]
    pub(crate) long_faults: Vec<u64>,
    /// Whether every broker accepted connections throughout.
    #[serde(default)]
    pub(crate) was_reachable: bool,
}

/// The mistake behind a finding. Runs with one cause need the same repair.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Cause {
    /// An input offset was committed before its output was acknowledged.
    CommitBeforeOutput,
    /// The committed offset was that of a processed record, not the next one.
    CommitBehind,
    /// A send failed, at once or after its retries, and the program carried on.
    FailedSendIgnored,
    /// The producer did not wait for the in-sync replicas.
    WeakAcks,
    /// The cluster lost a record that all in-sync replicas had.
    AcknowledgedWriteLost,
    /// An idempotent producer used one sequence number for different batches.
    SequenceReused,
    /// A producer without idempotence sent a batch again.
    RetryWithoutIdempotence,
    /// A record was sent again as a new one, which idempotence cannot detect.
    Resend,
    /// Input was processed again, and no transaction undid the first output.
    Reprocessing,
    /// The output was in a transaction, but the input offsets were not.
    OffsetsOutsideTransaction,
    /// The work of a transaction that did not commit was not repeated.
    AbortWithoutRedo,
    /// The work of a transaction was repeated, although it had committed.
    RedoAfterCommit,
    /// An instance that had been replaced could still commit.
    UnfencedZombie,
    /// A consumer without a valid offset skipped to the end of its input.
    ResetToLatest,
    /// A share consumer accepted a record before its output was acknowledged.
    AcceptBeforeOutput,
    /// A share consumer rejected a record whose output was not written.
    RecordRejected,
    /// A share group archived a record at its delivery limit.
    DeliveryLimit,
    /// A share group delivered a record again, and its output was repeated.
    ShareRedelivery,
    /// A transaction was neither committed nor aborted.
    OpenTransaction,
    /// The program stopped working.
    Stall,
    /// The program failed after each restart.
    CrashLoop,
    /// The user's check failed.
    CheckFailed,
    /// The input offsets were in a transaction, but the output was not.
    OutputOutsideTransaction,
    /// A service reported or marked a record as done before a broker had acknowledged it.
    DoneBeforeAcknowledged,
    /// The user's workload failed.
    WorkloadFailed,
    /// No rule matches.
    Unexplained(ViolationKind),
    /// A warning: the program died of a signal that nobody sent, or of a panic.
    Crashed,
    /// A warning: the program exited with an error or abandoned a write after a brief, retriable fault.
    GaveUp,
    /// A warning: the program needed SIGKILL although the cluster was healthy.
    ShutdownHangs,
    /// A warning: the program sent a storm of requests or kept a core busy, without progress.
    BusyLoop,
    /// A warning: a client did not keep to the protocol.
    Protocol,
}

impl Cause {
    /// Whether a rule matched.
    pub fn is_known(self) -> bool {
        !matches!(self, Self::Unexplained(_))
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unexplained(kind) => write!(f, "unexplained-{kind}"),
            _ => self.serialize(f),
        }
    }
}

/// Why a run failed, in the user's terms. It is displayed as the text and the remedy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct Explanation {
    /// The violation that it explains.
    pub kind: ViolationKind,
    /// The key by which findings are grouped.
    pub cause: Cause,
    /// The service that is to blame, if the program has named ones.
    pub service: Option<String>,
    /// A heading.
    pub title: String,
    /// What happened.
    pub text: String,
    /// The same for people who must not see the records.
    #[serde(skip)]
    pub(crate) text_without_records: String,
    /// What to change, if the cause is known.
    pub remedy: Option<String>,
    /// The positions of the journal entries that show it, in ascending order.
    pub evidence: Vec<usize>,
    /// The cause that an earlier release named instead.
    #[serde(skip)]
    pub(crate) former_cause: Option<Cause>,
}

impl Explanation {
    /// The title, with the service.
    pub fn heading(&self) -> String {
        let service = self.service.as_ref().map(|name| format!(" (service {name})"));
        format!("{}{}", self.title, service.unwrap_or_default())
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        self.remedy.iter().try_for_each(|remedy| write!(f, " {remedy}"))
    }
}

/// What a rule has matched.
struct Match {
    cause: Cause,
    title: &'static str,
    text: String,
    remedy: Option<&'static str>,
    evidence: Vec<usize>,
}

impl Recording {
    /// Returns `None` if the run did not reach a verdict.
    pub fn of(run: &ProgramRun) -> Option<Self> {
        let comparison = run.output.as_ref()?.comparison.clone();
        let (lifetimes, long_faults, was_reachable) = lifetimes(run);
        Some(Self {
            comparison,
            lifetimes: lifetimes.to_vec(),
            long_faults: long_faults.to_vec(),
            was_reachable,
            dropped_entries: run.dropped_entries,
            journal: run.journal.clone(),
        })
    }

    /// Whether runs without faults have a request that ends like this one.
    fn is_usual(&self, call: Call<'_>) -> bool {
        let usual = &self.comparison.expectation.usual_errors;
        call.faults.is_empty() && usual.contains(&request_outcome(call))
    }

    /// Whether a request has failed in a way that runs without faults do not show.
    pub(crate) fn is_new_failure(&self, call: Call<'_>) -> bool {
        has_failed(&call) && !self.is_usual(call)
    }

    /// The last failure of a service before the shutdown, if it is a usual one.
    pub(crate) fn last_usual_failure(&self, service: Option<&str>) -> Option<Call<'_>> {
        let until = stall::shutdown_time(&self.journal);
        let own = program_calls(&self.journal).filter(|call| {
            let is_own = service.is_none() || call.entry.sender.service.as_deref() == service;
            is_own && call.started() <= until && has_failed(call)
        });
        own.max_by_key(|call| call.started()).filter(|call| self.is_usual(*call))
    }

    /// Explains the gravest violation that a rule matches. Returns `None` if the run passed.
    pub fn explain(&self) -> Option<Explanation> {
        Some(self.explain_among(&self.comparison.violations)?.0)
    }

    /// The same for a part of the run's violations. Also returns the records of the stage that is to blame.
    pub(crate) fn explain_among(
        &self,
        violations: &[Violation],
    ) -> Option<(Explanation, Violation)> {
        let gravest = violations.first()?;
        let clients = ClientHistory::of(&self.journal);
        let flow = Flow::of(&self.journal, &clients);
        let sources = sources::trace(&self.comparison, &self.journal, &flow);
        let history = |stage: &Stage| History::new(self, (&clients, &sources), stage);
        let whole = history(&Stage::default());
        let explain = |violation: &Violation,
                       rules: fn(&History<'_>, &Violation) -> Option<Match>| {
            let (stage, own) = stage::blame(&whole, &flow, &sources, violation);
            let mut history = history(&stage);
            let found = rules(&history, &own)?;
            history.quotes_records = false;
            let text_without_records = printable(&rules(&history, &own)?.text);
            Some((found, text_without_records, stage, own))
        };
        // The rules also conclude from the absence of requests, which needs the whole journal.
        let mut explicable = violations.iter().filter(|_| self.dropped_entries == 0);
        let (Match { cause, title, text, remedy, mut evidence }, text_without_records, stage, own) =
            (explicable.find_map(|it| explain(it, apply_rules)))
                .or_else(|| explain(gravest, |history, it| Some(last_resort(history, it))))?;
        let is_stall =
            matches!(cause, Cause::Stall | Cause::CrashLoop) && self.dropped_entries == 0;
        let former_cause = is_stall.then(|| lost::former_cause(&history(&stage), &own)).flatten();
        let service = stage.service.filter(|name| name != MAIN_SERVICE);
        evidence.sort_unstable();
        evidence.dedup();
        let (title, remedy) = (title.to_owned(), remedy.map(str::to_owned));
        let (kind, text) = (own.kind, printable(&text));
        Some((
            Explanation {
                kind,
                cause,
                service,
                title,
                text,
                text_without_records,
                remedy,
                evidence,
                former_cause,
            },
            own,
        ))
    }
}

/// An entry of `usual_errors`.
pub(crate) fn request_outcome(call: Call<'_>) -> String {
    printable(&format!("{} {}", call.api.name(), call.outcome()))
}

/// A reordering whose cause is known gets neither precedence over graver violations nor another
/// title, since `--accept` names the run by those.
fn last_resort(history: &History<'_>, violation: &Violation) -> Match {
    let unexplained = unfinished::unexplained(history, violation);
    let is_explicable =
        violation.kind == ViolationKind::Reordered && history.recording.dropped_entries == 0;
    match is_explicable.then(|| repeated::overtaken_after_commit(history, violation)).flatten() {
        Some(found) => Match { title: unexplained.title, ..found },
        None => unexplained,
    }
}

fn apply_rules(history: &History<'_>, violation: &Violation) -> Option<Match> {
    let mut records = violation.records.iter().take(MAX_TRIED_RECORDS);
    let found = match violation.kind {
        ViolationKind::OpenTransaction => unfinished::open_transaction(history, violation),
        ViolationKind::Lost => lost::explain(history, violation),
        ViolationKind::Duplicated => records.find_map(|it| repeated::duplicated(history, it)),
        ViolationKind::Reordered => repeated::reordered(history, violation),
        ViolationKind::Unexpected => repeated::unexpected(history, violation),
        ViolationKind::NoProgress => lost::explain_skipped(history, violation)
            .or_else(|| Some(stall::no_progress(history, violation))),
        ViolationKind::CheckFailed => Some(unfinished::failed_check(history, violation)),
        ViolationKind::WorkloadFailed => Some(unfinished::failed_workload(history, violation)),
        _ => None,
    };
    lost::without_acks(history, violation, found.as_ref()).or(found)
}
