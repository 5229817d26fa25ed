//! Fires the active controller's timers on demand, so that a simulation can choose when they expire.

use replication::time::Now;

use super::ControllerNode;
use crate::quorum::QuorumStorage;
use crate::state::stepping::{Timeout, fire};

/// Acts as if `timeout` expired now. Returns false unless this is the active controller.
pub fn fire_on<S: QuorumStorage>(node: &mut ControllerNode<S>, timeout: Timeout, now: Now) -> bool {
    let can_decide = node.is_active() && node.quorum.can_propose();
    let Some((state, _)) = node.active.as_mut().filter(|_| can_decide) else { return false };
    let records = fire(state, timeout, now);
    node.propose(&records, now).is_ok()
}
