//! One thing that happened to a client, and how repetitions of it are folded.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::journal::history::PartitionId;

/// A shorter wait is not a stall.
pub(super) const STALL_US: u64 = 1_000_000;
/// A stall names this many partitions.
pub(super) const MAX_AFFECTED: usize = 6;

/// What happened.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Kind {
    /// A request failed or got no response.
    Error,
    /// A batch was sent again.
    Retry,
    /// The client made no progress for at least a second.
    Stall,
    /// A retry appended records that the log already had.
    Duplicate,
    /// A retry appended records, and the outcome of the earlier attempt is unknown.
    PossibleDuplicate,
    /// A consumer fetched offsets that it had passed.
    Rewind,
    /// A member received an assignment.
    Rebalance,
    /// Offsets or a transaction were committed.
    Commit,
    /// A transaction was aborted.
    Abort,
    /// Records were written.
    Write,
    /// Records were fetched.
    Read,
    /// A broker that the client was using stopped or froze.
    Outage,
    /// The client closed its connections.
    Exit,
    /// Anything else, such as the start of a transactional producer.
    Note,
    /// A share consumer acquired records that had been delivered before.
    Redelivery,
    /// A share consumer accepted records.
    Accept,
    /// A share consumer released records.
    Release,
    /// A share consumer rejected records.
    Reject,
}

/// How good or bad something is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Tone {
    /// It succeeded.
    Ok,
    /// It is neither good nor bad.
    Info,
    /// It is delayed or uncertain.
    Waiting,
    /// It failed.
    Danger,
}

impl Kind {
    pub(super) fn tone(self) -> Tone {
        match self {
            Self::Error | Self::Duplicate => Tone::Danger,
            Self::Write | Self::Read | Self::Commit | Self::Accept => Tone::Ok,
            Self::Rebalance | Self::Exit | Self::Note => Tone::Info,
            _ => Tone::Waiting,
        }
    }

    /// The noun with which a client's facts of this kind are counted, and its plural.
    pub(super) fn nouns(self) -> Option<(&'static str, &'static str)> {
        Some(match self {
            Self::Error => ("error", "errors"),
            Self::Retry => ("retry", "retries"),
            Self::Stall => ("stall", "stalls"),
            Self::Duplicate => ("duplicate", "duplicates"),
            Self::PossibleDuplicate => ("possible duplicate", "possible duplicates"),
            Self::Rewind => ("rewind", "rewinds"),
            Self::Rebalance => ("rebalance", "rebalances"),
            Self::Commit => ("commit", "commits"),
            Self::Abort => ("abort", "aborts"),
            Self::Redelivery => ("redelivery", "redeliveries"),
            Self::Accept => ("accepted", "accepted"),
            Self::Release => ("released", "released"),
            Self::Reject => ("rejected", "rejected"),
            _ => return None,
        })
    }
}

#[derive(Clone, Debug)]
pub(super) struct Fact {
    pub(super) kind: Kind,
    /// When a stall began, or when the first of several folded facts happened.
    pub(super) from_us: u64,
    pub(super) at_us: u64,
    /// The sentence of the last folded fact. Of a stall, it is the cause.
    pub(super) text: String,
    /// When a stall's cause became known. Of stalls that overlap, the first cause is kept.
    pub(super) cause_us: u64,
    /// The first partitions that a stall holds up: at most one more than [`MAX_AFFECTED`].
    pub(super) affected: BTreeSet<PartitionId>,
    /// Set for routine work: the sentence for several such facts, with `{}` for the `amount`.
    pub(super) summary: Option<String>,
    /// The number of folded facts.
    pub(super) repeats: usize,
    /// The number of records of a write, a duplicate or a share consumer's fact, and otherwise `repeats`.
    pub(super) amount: usize,
    /// The journal's own line, if the fact is evidence.
    pub(super) evidence: Option<String>,
    /// Whether the client's transaction was open afterwards.
    pub(super) in_transaction: bool,
    /// The number of acquired records that the client had yet to acknowledge afterwards.
    pub(super) unacknowledged: usize,
}

impl Fact {
    pub(super) fn new(kind: Kind, at_us: u64, text: String) -> Self {
        let (summary, evidence, in_transaction) = (None, None, false);
        let (from_us, cause_us, repeats, amount) = (at_us, at_us, 1, 1);
        Self {
            kind,
            from_us,
            at_us,
            text,
            cause_us,
            affected: BTreeSet::new(),
            summary,
            repeats,
            amount,
            evidence,
            in_transaction,
            unacknowledged: 0,
        }
    }

    pub(super) fn routine(kind: Kind, at_us: u64, text: String, summary: String) -> Self {
        Self { summary: Some(summary), ..Self::new(kind, at_us, text) }
    }

    /// Adds to the partitions that a stall holds up.
    pub(super) fn affect(&mut self, partitions: &BTreeSet<PartitionId>) {
        self.affected = self.affected.union(partitions).take(MAX_AFFECTED + 1).cloned().collect();
    }

    /// Extends a stall by one that overlaps it.
    pub(super) fn merge_stall(&mut self, other: &Self) {
        (self.from_us, self.at_us) = (self.from_us.min(other.from_us), self.at_us.max(other.at_us));
        self.affect(&other.affected);
        if other.cause_us < self.cause_us {
            self.cause_us = other.cause_us;
            self.text.clone_from(&other.text);
        }
    }
}

/// Merges equal facts that are at most `gap_us` apart, and stalls that overlap. Routine work is not
/// merged across anything new, so that the order of events stays visible.
pub(super) fn fold<'a>(facts: impl Iterator<Item = &'a Fact>, gap_us: u64) -> Vec<Fact> {
    let mut folded: Vec<Fact> = Vec::new();
    let mut open: BTreeMap<(Kind, &str), usize> = BTreeMap::new();
    let (mut last_new, mut previous) = (0, None);
    for fact in facts {
        // A retry that succeeds ends an incident, and the same error later starts another.
        if previous.replace(fact.kind) == Some(Kind::Retry) && fact.kind == Kind::Write {
            open.retain(|(kind, _), _| !matches!(kind, Kind::Error | Kind::Retry));
        }
        let (is_stall, is_routine) = (fact.kind == Kind::Stall, fact.summary.is_some());
        let key = fact.summary.as_deref().unwrap_or(if is_stall { "" } else { &fact.text });
        let earlier = open.get(&(fact.kind, key)).copied().filter(|index| {
            let reach_us = folded[*index].at_us.saturating_add(if is_stall { 0 } else { gap_us });
            fact.from_us <= reach_us
                && fact.evidence.is_none()
                && (!is_routine || *index >= last_new)
        });
        match earlier {
            Some(index) if is_stall => folded[index].merge_stall(fact),
            Some(index) => {
                let group = &mut folded[index];
                (group.at_us, group.in_transaction) = (fact.at_us, fact.in_transaction);
                group.unacknowledged = fact.unacknowledged;
                group.repeats += fact.repeats;
                group.amount += fact.amount;
                group.text.clone_from(&fact.text);
            }
            None => {
                if fact.evidence.is_none() {
                    open.insert((fact.kind, key), folded.len());
                }
                if !is_routine || fact.evidence.is_some() {
                    last_new = folded.len();
                }
                folded.push(fact.clone());
            }
        }
    }
    folded
}
