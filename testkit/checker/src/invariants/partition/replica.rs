//! Invariants that depend only on the state of a single replica.

use protocol::{LeaderEpoch, NodeId, Offset};

use super::{ReplicaTracker, ids};
use crate::invariants::{ReplicaFacts, Violation, violation};

/// Log start <= last stable offset <= high watermark <= log end (INV-I7, INV-I8).
pub(super) fn check_order(node: NodeId, facts: &ReplicaFacts, found: &mut Vec<Violation>) {
    let offsets = [facts.log_start, facts.last_stable, facts.high_watermark, facts.log_end];
    if offsets.windows(2).any(|pair| pair[0] > pair[1]) {
        found.push(violation(
            "I7",
            format!(
                "broker {node}: log start, last stable offset, high watermark and log end are out \
                 of order: {offsets:?}"
            ),
        ));
    }
}

/// The epoch cache is ordered, stays within the log, and ends with a leader's own epoch (INV-I9).
pub(super) fn check_epochs(node: NodeId, facts: &ReplicaFacts, found: &mut Vec<Violation>) {
    let grows = |pair: &[(LeaderEpoch, Offset)]| pair[0].0 < pair[1].0 && pair[0].1 < pair[1].1;
    if !facts.epochs.windows(2).all(grows) {
        found.push(violation(
            "I9",
            format!("broker {node}: unordered epoch cache {:?}", facts.epochs),
        ));
    }
    if facts.epochs.last().is_some_and(|(_, start)| *start > facts.log_end) {
        found.push(violation(
            "I9",
            format!(
                "broker {node}: epoch cache {:?} extends past log end offset {}",
                facts.epochs, facts.log_end
            ),
        ));
    }
    if !facts.is_leader {
        return;
    }
    // A leader restarted within its epoch resets `epoch_start` to the log end but keeps the cache
    // entry. Deleting records moves the first entry up to the log start offset.
    let is_own = |entry: &(LeaderEpoch, Offset)| {
        entry.0 == facts.leader_epoch
            && facts.epoch_start.is_some_and(|start| entry.1 <= start.max(facts.log_start))
    };
    if !facts.epochs.last().is_some_and(is_own) {
        found.push(violation(
            "I9",
            format!(
                "broker {node} leads epoch {} from {:?}, but its last epoch cache entry is {:?}",
                facts.leader_epoch,
                facts.epoch_start,
                facts.epochs.last()
            ),
        ));
    }
}

/// A follower has exactly one fetcher, for its leader, and a leader has none (INV-I12).
pub(super) fn check_sources(node: NodeId, facts: &ReplicaFacts, found: &mut Vec<Violation>) {
    let expected: &[NodeId] =
        if facts.is_leader || facts.leader == NodeId::NONE { &[] } else { &[facts.leader] };
    if facts.sources != expected {
        found.push(violation(
            "I12",
            format!(
                "broker {node} (leader {}, epoch {}) fetches from {:?}",
                facts.leader, facts.leader_epoch, facts.sources
            ),
        ));
    }
}

/// A leader's high watermark is monotonic within its epoch (INV-I8).
pub(super) fn check_leader_watermark(
    node: NodeId,
    replica: &mut ReplicaTracker,
    found: &mut Vec<Violation>,
) {
    if !replica.facts.is_leader {
        replica.leader_watermark = None;
        return;
    }
    let now = (replica.facts.leader_epoch, replica.facts.high_watermark);
    if let Some((epoch, before)) = replica.leader_watermark
        && epoch == now.0
        && now.1 < before
    {
        found.push(violation(
            "I8",
            format!(
                "leader {node}: high watermark regressed from {before} to {} in epoch {epoch}",
                now.1
            ),
        ));
    }
    replica.leader_watermark = Some(now);
}

/// The high watermark does not advance under `min.insync.replicas` (INV-I16), except in the step in
/// which the ISR shrinks below it.
pub(super) fn check_min_isr(
    node: NodeId,
    replica: &mut ReplicaTracker,
    found: &mut Vec<Violation>,
) {
    let facts = &replica.facts;
    let is_under = facts.is_leader && facts.effective_isr.len() < facts.min_isr;
    let now = is_under.then_some((facts.leader_epoch, facts.high_watermark));
    if let (Some((epoch, before)), Some(now)) = (replica.under_min_isr, now)
        && epoch == now.0
        && now.1 > before
    {
        found.push(violation(
            "I16",
            format!(
                "leader {node} advanced its high watermark from {before} to {} in epoch {epoch} \
                 with ISR {:?} and min.insync.replicas {}",
                now.1,
                ids(facts.effective_isr.iter()),
                facts.min_isr
            ),
        ));
    }
    replica.under_min_isr = now;
}
