//! Finds what the steps have left broken, and when it is to be repaired.

use std::time::Duration;

use testkit::model::action::TierScope;
use testkit::model::snapshot::State;
use testkit::model::{Action, ClientFaultAction, Snapshot, Target};

use crate::file::FaultUse;

/// How long a client fault that does not end by itself lasts after its first hit.
const ENDLESS_FAULT_TIME: Duration = Duration::from_secs(2);
/// How long a client fault has to reach its `count` after its first hit.
const COUNTED_FAULT_TIME: Duration = Duration::from_secs(15);

pub(super) fn has_tier_fault(snapshot: &Snapshot) -> bool {
    snapshot.nodes.iter().any(|node| node.tier_unavailable || node.tier_latency_ms.is_some())
}

/// The actions that bring every node and disk back, and the remote tier.
pub(super) fn node_repairs(snapshot: &Snapshot) -> Vec<Action> {
    let mut actions = Vec::new();
    if has_tier_fault(snapshot) {
        actions.push(Action::RepairTier(TierScope::default()));
    }
    for node in &snapshot.nodes {
        let target = || Target::Node(node.id);
        let is_down = matches!(node.state, State::Down | State::Failed);
        // A log directory stays offline until its node restarts.
        let is_offline = node.disk_full || node.log_dirs.iter().any(|dir| dir.failed);
        let repairs = [
            (node.state == State::Frozen, Action::Thaw(target())),
            (is_offline || node.disk_latency_ms > 0, Action::RepairDisk(target())),
            (is_offline && !is_down, Action::Kill(target())),
            (is_offline || is_down, Action::Start(target())),
        ];
        actions.extend(repairs.into_iter().filter_map(|(is_due, action)| is_due.then_some(action)));
    }
    actions
}

/// Whether a client fault that has been hit can keep the program waiting without further hits.
pub(super) fn is_endless(FaultUse { fault, .. }: &FaultUse) -> bool {
    use ClientFaultAction::{BlackHole, Delay, Pause};
    fault.count.is_none() || matches!(fault.action, BlackHole | Delay | Pause)
}

/// The time after its first hit at which a client fault is removed, or `None` if it can stay.
pub(super) fn lifetime(used: &FaultUse) -> Option<Duration> {
    let FaultUse { fault, hits, is_trigger, .. } = used;
    // These are properties of the cluster, not failures.
    let is_limit =
        matches!(fault.action, ClientFaultAction::MaxVersion | ClientFaultAction::LimitFetch);
    if *is_trigger || *hits == 0 || is_limit {
        None
    } else if is_endless(used) {
        Some(ENDLESS_FAULT_TIME + Duration::from_millis(fault.delay_ms.unwrap_or(0)))
    } else {
        (Some(*hits) < fault.count).then_some(COUNTED_FAULT_TIME)
    }
}
