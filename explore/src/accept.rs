//! Matches the entries of `--accept` with failures and warnings, in a search and in a replay.

use std::collections::BTreeSet;
use std::time::Duration;

use scenarios::file::{ProgramRun, ScenarioFile, printable, shell_word};

use crate::Category;
use crate::explain::{Explanation, Recording};
use crate::verdict::{Problem, Signature, Verdict};

/// Precedes the id in the comments of a finding's file.
pub(crate) const ID_COMMENT: &str = "# Id: ";

fn without_family(id: &str) -> &str {
    id.split_once('/').map_or(id, |(rest, _)| rest)
}

/// The ids of a replay's failure, with the family of the `stored` id if that names the same stall.
pub(crate) fn replayed_ids(signature: &Signature, stored: Option<&str>) -> [String; 2] {
    let [id, former] = signature.ids(None);
    let stored = stored.filter(|stored| without_family(stored) == id);
    let family = stored.map_or("", |stored| &stored[id.len()..]);
    // A former cause is no stall, so its id has no family.
    let former_family = if signature.former_cause.is_some() { "" } else { family };
    [id + family, former + former_family]
}

/// A failure or a warning of a replay.
#[derive(Debug)]
pub struct Replayed {
    /// See [`Finding::id`](crate::Finding::id).
    pub id: String,
    /// What happened.
    pub explanation: Explanation,
    /// The entries that name it and the run's other failures. It is empty unless it is accepted.
    pub accepted_by: Vec<String>,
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

    /// The entries that have one of these ids, or this title in this service.
    pub(crate) fn matching(
        &self,
        ids: &[String],
        title: &str,
        service: Option<&str>,
    ) -> Vec<String> {
        self.select(|entry| ids.iter().any(|id| id == entry), title, service)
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
    pub(crate) fn naming(&self, Problem { signature, explanation, .. }: &Problem) -> Vec<String> {
        let (ids, service) = (signature.ids(None), signature.service.as_deref());
        let random = signature.id(Some(Category::Random));
        let is_id =
            |entry: &str| entry == random || ids.iter().any(|id| id == without_family(entry));
        self.select(is_id, &explanation.title, service)
    }

    /// The failure and the warnings of a replay, if it has reached a verdict. Only the file of a
    /// finding shows the family of its faults.
    pub fn of_replay(
        &self,
        run: &ProgramRun,
        file: &ScenarioFile,
    ) -> Option<(Option<Replayed>, Vec<Replayed>)> {
        let verdict = Verdict::of(&Recording::of(run)?, self, Duration::ZERO);
        let stored = file.text().lines().find_map(|line| line.strip_prefix(ID_COMMENT));
        let replayed = |problem: Problem| {
            let random = problem.signature.id(Some(Category::Random));
            let (id, own) = if stored == Some(&random) {
                // Its faults are of many families, any of which a search accepts.
                (random, self.naming(&problem))
            } else {
                let ids = replayed_ids(&problem.signature, stored);
                let Explanation { title, service, .. } = &problem.explanation;
                (ids[0].clone(), self.matching(&ids, title, service.as_deref()))
            };
            let Problem { explanation, also_accepted, .. } = problem;
            let accepted_by = if own.is_empty() { own } else { [own, also_accepted].concat() };
            Replayed { id, explanation, accepted_by }
        };
        Some((verdict.failure.map(replayed), verdict.warnings.into_iter().map(replayed).collect()))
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
    use super::*;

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
            let matched =
                accepted.matching(&["weak-acks@pay".into()], "Acks are weak", Some("pay"));
            assert_eq!(accepted.unmatched(&matched).is_empty(), is_match, "{entry} {services}");
        }
    }
}
