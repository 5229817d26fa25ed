//! Names a finding in a way that is the same in every search, and matches it with `--accept`.

use std::collections::BTreeSet;

use scenarios::file::{ProgramRun, ScenarioFile, printable, shell_word};
use scenarios::output::Violation;
use scenarios::output::ViolationKind::{CheckFailed, WorkloadFailed};
use testkit::model::internal::Call;
use testkit::model::journal::{Entry, has_failed};

use crate::Category;
use crate::explain::{Cause, Explanation, Recording};

/// Precedes the id in the comments of a finding's file.
pub(crate) const ID_COMMENT: &str = "# Id: ";

/// What distinguishes one stall from another, since their journals show no cause.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Circumstances {
    /// A replay does not know it.
    pub(crate) category: Option<Category>,
    pub(crate) last_error: Option<String>,
}

impl Circumstances {
    /// It is `None` unless the cause is a stall or a crash loop.
    pub(crate) fn of(
        cause: Cause,
        category: Option<Category>,
        last_error: Option<String>,
    ) -> Option<Self> {
        matches!(cause, Cause::Stall | Cause::CrashLoop).then_some(Self { category, last_error })
    }
}

/// How the last request of the evidence that failed has ended.
pub(crate) fn last_error(explanation: &Explanation, journal: &[Entry]) -> Option<String> {
    let mut shown = explanation.evidence.iter().filter_map(|at| Call::of(&journal[*at]));
    shown.rfind(|call| has_failed(call)).map(Call::outcome)
}

fn hyphenate(phrase: &str) -> String {
    let words = phrase.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    Vec::from_iter(words).join("-").to_lowercase()
}

/// Returns `CAUSE[:ERROR][@SERVICE][/FAULTS]`. Users keep these ids, so they must not change.
pub(crate) fn finding_id(
    cause: Cause,
    service: Option<&str>,
    circumstances: Option<&Circumstances>,
) -> String {
    let error = circumstances.and_then(|stall| stall.last_error.as_deref());
    let category = circumstances.and_then(|stall| stall.category);
    let mut id = cause.to_string();
    id.extend(
        error.map(|error| format!(":{}", hyphenate(error.trim_start_matches("failed with")))),
    );
    id.extend(service.map(|service| format!("@{service}")));
    id.extend(category.map(|category| format!("/{}", hyphenate(&category.to_string()))));
    id
}

/// The id of a failure, without the family of its faults.
fn id_of(explanation: &Explanation, journal: &[Entry]) -> String {
    let circumstances =
        Circumstances::of(explanation.cause, None, last_error(explanation, journal));
    finding_id(explanation.cause, explanation.service.as_deref(), circumstances.as_ref())
}

fn without_family(id: &str) -> &str {
    id.split_once('/').map_or(id, |(rest, _)| rest)
}

/// Removes what has been explained, and a failed check or workload, which any wrong output can cause.
fn remove<'a>(violations: &'a mut Vec<Violation>, explained: &Violation) -> &'a [Violation] {
    let ids = BTreeSet::from_iter(explained.records.iter().map(|difference| &difference.record));
    violations.retain_mut(|violation| {
        if violation.kind == explained.kind {
            violation.records.retain(|difference| !ids.contains(&difference.record));
            return !violation.records.is_empty();
        }
        !matches!(violation.kind, CheckFailed | WorkloadFailed)
    });
    violations
}

/// The entries of `--accept`.
#[derive(Clone, Debug, Default)]
pub struct Accepted {
    entries: Vec<String>,
    /// Whether a title needs no service, because there is no other.
    has_one_service: bool,
}

impl Accepted {
    /// For an application with this number of named services.
    pub fn new(entries: &[String], services: usize) -> Self {
        Self { entries: entries.to_vec(), has_one_service: services <= 1 }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The entries that have this id, or this title in this service.
    pub(crate) fn matching(&self, id: &str, title: &str, service: Option<&str>) -> Vec<String> {
        self.select(|entry| entry == id, title, service)
    }

    fn select(
        &self,
        is_id: impl Fn(&str) -> bool,
        title: &str,
        service: Option<&str>,
    ) -> Vec<String> {
        let is_title = |entry: &str| match (entry.strip_prefix(title), service) {
            (Some(""), _) => self.has_one_service || service.is_none(),
            (Some(rest), Some(name)) => rest == format!(" (service {name})"),
            _ => false,
        };
        let matches = |entry: &&String| is_id(entry.trim()) || is_title(entry.trim());
        self.entries.iter().filter(matches).cloned().collect()
    }

    /// The entries that name a failure under any family of faults.
    fn naming(&self, explanation: &Explanation, journal: &[Entry]) -> Vec<String> {
        let (id, service) = (id_of(explanation, journal), explanation.service.as_deref());
        self.select(|entry| without_family(entry) == id, &explanation.title, service)
    }

    /// Explains a run by a cause that is not accepted, if the rest of its wrong output shows one. Also
    /// returns the entries that name the run's other causes.
    pub(crate) fn explain(&self, recording: &Recording) -> Option<(Explanation, Vec<String>)> {
        let mut rest = recording.comparison.violations.clone();
        let (first, mut explained) = recording.explain_among(&rest)?;
        let (own, mut others) = (self.naming(&first, &recording.journal), Vec::new());
        while !own.is_empty()
            && let Some((next, blamed)) = recording.explain_among(remove(&mut rest, &explained))
        {
            let entries = self.naming(&next, &recording.journal);
            // A milder violation without a cause of its own is taken for a consequence.
            let is_separate =
                next.cause.is_known() || next.kind < first.kind || next.service != first.service;
            if entries.is_empty() && is_separate {
                return Some((next, [own, others].concat()));
            }
            others.extend(entries);
            explained = blamed;
        }
        Some((first, others))
    }

    /// The id and the heading of a replay's failure, and the entries that name it if it is accepted.
    /// Only the file of a finding shows the family of its faults.
    pub fn of_replay(
        &self,
        run: &ProgramRun,
        file: &ScenarioFile,
    ) -> Option<(String, String, Vec<String>)> {
        let recording = Recording::of(Some(run).filter(|_| !self.is_empty())?)?;
        let (explanation, others) = self.explain(&recording)?;
        let id = id_of(&explanation, &run.journal);
        let stored = file.text().lines().find_map(|line| line.strip_prefix(ID_COMMENT));
        let id = stored.filter(|stored| without_family(stored) == id).unwrap_or(&id);
        let own = self.matching(id, &explanation.title, explanation.service.as_deref());
        let entries = if own.is_empty() { own } else { [own, others].concat() };
        Some((id.to_owned(), explanation.heading(), entries))
    }

    /// The entries that are not among `matched`.
    pub fn unmatched(&self, matched: &[String]) -> Vec<String> {
        self.entries.iter().filter(|entry| !matched.contains(entry)).cloned().collect()
    }
}

/// Says that an entry matched nothing, and which of the failures' `ids` have the cause that it names.
pub fn describe_unmatched(entry: &str, is_shard: bool, ids: &BTreeSet<String>) -> String {
    let scope = if is_shard { " in this shard" } else { "" };
    let cause = |id: &str| id.trim().split([':', '@', '/']).next().map(String::from);
    let similar = ids.iter().filter(|id| cause(id) == cause(entry));
    let hints = String::from_iter(similar.map(|id| format!(" `--accept {id}` would match.")));
    printable(&format!("--accept {} matched no finding{scope}.{hints}", shell_word(entry)))
}

#[cfg(test)]
mod tests {
    use scenarios::output::ViolationKind;

    use super::*;

    #[test]
    fn ids_stay_as_users_have_stored_them() {
        let stall = |cause, category, error: Option<&str>| {
            let circumstances = Circumstances::of(cause, Some(category), error.map(String::from));
            finding_id(cause, Some("pay"), circumstances.as_ref())
        };
        assert_eq!(finding_id(Cause::WeakAcks, None, None), "weak-acks");
        assert_eq!(
            finding_id(Cause::Unexplained(ViolationKind::Lost), None, None),
            "unexplained-lost"
        );
        assert_eq!(
            stall(Cause::WeakAcks, Category::Leader, Some("got no response")),
            "weak-acks@pay"
        );
        assert_eq!(stall(Cause::CrashLoop, Category::Outage, None), "crash-loop@pay/long-outages");
        assert_eq!(
            stall(
                Cause::Stall,
                Category::FatalError,
                Some("failed with TOPIC_AUTHORIZATION_FAILED")
            ),
            "stall:topic-authorization-failed@pay/abortable-and-fatal-errors"
        );
    }

    /// An id has the words of its category's text, so rewording one needs a separate name for the id.
    #[test]
    fn families_of_faults_keep_their_names() {
        use Category::*;
        for (category, family) in [
            (Crash, "program-crashes"),
            (Freeze, "program-freezes"),
            (Connection, "lost-requests-and-responses"),
            (RetriableError, "retriable-errors"),
            (FatalError, "abortable-and-fatal-errors"),
            (Rebalance, "rebalances"),
            (TransactionTimeout, "transaction-timeouts"),
            (LockTimeout, "expired-record-locks"),
            (Leader, "leader-failures"),
            (Coordinator, "coordinator-failures"),
            (UncleanElection, "unclean-elections"),
            (PowerLoss, "power-loss"),
            (Combination, "combinations"),
            (Deployment, "rolling-deployments"),
            (Scaling, "instances-joining-leaving"),
            (BatchError, "rejected-batches"),
            (Outage, "long-outages"),
            (IrregularInput, "irregular-input-logs"),
            (Recovery, "faults-during-recovery"),
        ] {
            let circumstances = Circumstances::of(Cause::Stall, Some(category), None);
            let id = finding_id(Cause::Stall, None, circumstances.as_ref());
            assert_eq!(id, format!("stall/{family}"));
        }
    }

    #[test]
    fn an_unmatched_entry_gets_the_ids_with_its_cause() {
        let ids = ["weak-acks@pay", "weak-acks@ship", "stall:timeout/rebalances"];
        let ids = BTreeSet::from(ids.map(String::from));
        let both = " `--accept weak-acks@pay` would match. `--accept weak-acks@ship` would match.";
        for (entry, hints) in [
            ("weak-acks", both),
            ("weak-acks@pya", both),
            ("stall/long-outages", " `--accept stall:timeout/rebalances` would match."),
            ("weak", ""),
        ] {
            let expected = format!("--accept {} matched no finding.{hints}", shell_word(entry));
            assert_eq!(describe_unmatched(entry, false, &ids), expected);
        }
    }

    #[test]
    fn an_entry_names_one_cause_in_one_service() {
        for (entry, services, is_match) in [
            ("weak-acks@pay", 2, true),
            ("weak-acks@ship", 2, false),
            ("weak-acks", 2, false),
            (" Acks are weak (service pay) ", 2, true),
            ("Acks are weak (service ship)", 2, false),
            ("Acks are weak", 2, false),
            ("Acks are weak", 1, true),
            ("Acks", 1, false),
            ("", 1, false),
        ] {
            let accepted = Accepted::new(&[entry.to_owned()], services);
            let matched = accepted.matching("weak-acks@pay", "Acks are weak", Some("pay"));
            assert_eq!(accepted.unmatched(&matched).is_empty(), is_match, "{entry} {services}");
        }
    }
}
