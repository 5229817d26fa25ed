//! Finds the most complete of a partition's logs (C09). `best/cases.txt` has an example of each step.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;

use protocol::types::NodeId;

use crate::log_reports::LogReport;

/// A replica that has reported its log.
#[derive(Clone, Copy)]
pub(super) struct Candidate<'a> {
    pub(super) id: NodeId,
    pub(super) log: &'a LogReport,
    /// Whether it is known to have every committed record, unless it has lost a suffix of them.
    pub(super) was_complete: bool,
    pub(super) preference: Preference,
}

/// Decides between equal logs, in the order of the fields. No two replicas have the same value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Preference {
    pub(super) is_available: bool,
    pub(super) is_intact: bool,
    /// Whether it is in `last_known_elr`.
    pub(super) is_listed: bool,
    /// Its position in the assignment.
    pub(super) position: Reverse<usize>,
}

/// The replica to elect, whatever the order of `all`. `last_leader` is the last known leader's log,
/// even if that replica is not a candidate.
pub(super) fn best(all: &[Candidate<'_>], last_leader: Option<&LogReport>) -> Option<NodeId> {
    let mut remaining = all.to_vec();
    remaining.retain(|candidate| !lacks_committed(candidate.log, all));
    if let Some(last_leader) = last_leader.filter(|log| !lacks_committed(log, all)) {
        remaining.retain(|candidate| !is_abandoned(candidate, last_leader, all));
    }
    // The anchor has every committed record, unless all replicas that had them have lost data.
    let anchor = most_complete(remaining.iter().filter(|candidate| candidate.was_complete));
    if let Some(anchor) = anchor {
        remaining.retain(|other| other.id == anchor.id || other.log.may_replace(anchor.log));
    }
    most_complete(remaining.iter()).map(|candidate| candidate.id)
}

/// Whether another log shows that this one lacks a committed record.
fn lacks_committed(log: &LogReport, all: &[Candidate<'_>]) -> bool {
    all.iter()
        .any(|other| log.lacks_deleted_record_of(other.log) || log.has_gap_filled_by(other.log))
}

/// Whether the candidate's later epoch comes only from records that were never committed.
///
/// Two logs that were complete conflict in a committed record only if one is a restored snapshot. That
/// can be the last leader's, so only a high watermark rules out the later epoch of such a log.
fn is_abandoned(candidate: &Candidate<'_>, last_leader: &LogReport, all: &[Candidate<'_>]) -> bool {
    let conflicts = |other: &Candidate<'_>| candidate.log.conflicts_with_committed(other.log);
    candidate.log.is_abandoned_branch_of(last_leader)
        && (!candidate.was_complete || all.iter().any(conflicts))
}

/// The maximum by last epoch, then log end offset, then preference.
///
/// A log whose records have all been deleted has no epoch. Those records were committed, so it rules
/// out every shorter log. It then takes the latest epoch of the rest, so that only its end counts.
fn most_complete<'a, 'log: 'a>(
    candidates: impl Iterator<Item = &'a Candidate<'log>> + Clone,
) -> Option<Candidate<'log>> {
    let emptied = candidates.clone().filter(|candidate| candidate.log.last_epoch().is_none());
    let deleted_end = emptied.map(|candidate| candidate.log.end()).max();
    let long_enough = candidates.filter(|candidate| Some(candidate.log.end()) >= deleted_end);
    let latest_epoch = long_enough.clone().filter_map(|candidate| candidate.log.last_epoch()).max();
    long_enough.copied().max_by_key(|Candidate { log, preference, .. }| {
        (log.last_epoch().or(latest_epoch), log.end(), *preference)
    })
}
