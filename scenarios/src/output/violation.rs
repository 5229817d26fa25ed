//! The ways in which a program's output can be wrong.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::RecordId;
use super::identity::shown;
use super::text::last_line;
use super::text::{count, listed};
use crate::file::printable;

/// What is wrong, gravest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum ViolationKind {
    /// A transaction stayed open, which blocks `read_committed` consumers.
    OpenTransaction,
    /// The program finished, but records are missing.
    Lost,
    /// A record is there more often than without faults, under `exactly-once`.
    Duplicated,
    /// The first copies of a key's records are in another order.
    Reordered,
    /// There is a record that the program does not write without faults.
    Unexpected,
    /// The program did not finish, although the faults had ended.
    NoProgress,
    /// The user's `--check` command failed.
    CheckFailed,
    /// The user's `--workload` command failed.
    WorkloadFailed,
    /// A warning of `highwater explore`, which is about the program and not its output.
    Behavior,
}

impl fmt::Display for ViolationKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// A record whose copies differ from what is expected.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Difference {
    /// The record.
    #[serde(flatten)]
    pub record: RecordId,
    /// The number of copies in a run without faults.
    pub expected: usize,
    /// The partition and offset of each copy that was read.
    pub found: Vec<(i32, i64)>,
}

/// One kind of wrong output, with all its cases.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Violation {
    /// What is wrong.
    pub kind: ViolationKind,
    /// The records concerned. Reordered ones come in pairs: the one that should have been first,
    /// then one that overtook it. For an open transaction or no progress, they are the missing ones.
    #[serde(default)]
    pub records: Vec<Difference>,
    /// The ids of the open transactions, or what the check or the workload printed.
    #[serde(default)]
    pub detail: String,
}

impl Violation {
    /// The number of copies that are missing or too many.
    pub fn copies(&self) -> usize {
        self.records.iter().map(|it| it.expected.abs_diff(it.found.len())).sum()
    }

    /// A phrase on what is wrong. It names records only if it `quotes_records`, and only then has the
    /// last line of a failed command, which may name them too.
    pub fn describe(&self, quotes_records: bool) -> String {
        let quoted = |text: String| if quotes_records { text } else { String::new() };
        let topics =
            listed(self.records.iter().map(|it| &it.record.topic).collect::<BTreeSet<_>>());
        let ids = listed(self.records.iter().map(|it| shown(&it.record.id)));
        let (ids, records) = (quoted(format!(" ({ids})")), count(self.copies(), "record"));
        match (self.kind, &self.records[..]) {
            (ViolationKind::OpenTransaction, _) => {
                format!("transaction {} left open", printable(&self.detail))
            }
            (ViolationKind::Lost, _) => format!("{records} lost from {topics}{ids}"),
            (ViolationKind::Duplicated, _) => {
                format!("{} in {topics}{ids}", count(self.copies(), "duplicate"))
            }
            (ViolationKind::Reordered, [late, early, ..]) => {
                let keys = count(self.records.len() / 2, "key");
                let (early, late) = (shown(&early.record.id), shown(&late.record.id));
                let example = quoted(format!(" ({early} before {late})"));
                format!("{keys} reordered in {topics}{example}")
            }
            (ViolationKind::Reordered, _) => "records reordered".to_owned(),
            (ViolationKind::Unexpected, _) => {
                format!("{} in {topics}{ids}", count(self.copies(), "unexpected record"))
            }
            (ViolationKind::Behavior, _) => printable(&self.detail),
            (ViolationKind::NoProgress, []) => "no progress, and the check failed".to_owned(),
            (ViolationKind::NoProgress, _) => {
                format!("no progress, with {records} missing from {topics}{ids}")
            }
            (kind @ (ViolationKind::CheckFailed | ViolationKind::WorkloadFailed), _) => {
                let command = if kind == ViolationKind::CheckFailed { "check" } else { "workload" };
                format!("the {command} failed{}", quoted(last_line(&self.detail)))
            }
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe(true))
    }
}
