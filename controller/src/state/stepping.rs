//! What a caller needs to take the controller through every order of events, without a clock.

use std::hash::{Hash, Hasher};

use protocol::types::{LeaderEpoch, NodeId};
use replication::time::Instant;

use super::ControllerState;
use super::recovery::RECOVERY_TIMEOUT;
use crate::records::MetadataRecord;

/// A timer of the active controller.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Timeout {
    /// A broker's session expires (C01).
    Session(NodeId),
    /// Leadership returns to preferred replicas (C04).
    Rebalance,
    /// A recovery stops waiting for the brokers that are down (C09).
    RecoveryWait,
    /// A recovery stops waiting for any replica (C09).
    Recovery,
}

/// Acts as if `timeout` expired now, and returns the resulting batch.
pub fn fire(state: &mut ControllerState, timeout: Timeout, now: Instant) -> Vec<MetadataRecord> {
    let now = state.without_stalls(now);
    match timeout {
        Timeout::Session(id) => state.expire_session(id),
        Timeout::Rebalance => state.elect_preferred_leaders(),
        Timeout::RecoveryWait => state.recover_partitions(now, state.config.session_timeout),
        Timeout::Recovery => state.recover_partitions(now, RECOVERY_TIMEOUT),
    }
    state.take_batch()
}

/// Hashes what elections depend on besides the partitions' images, if time stands still at `now`.
/// Leader epochs are passed to `on_epoch` instead, so that the caller can rename them.
pub fn hash_state<H: Hasher>(
    state: &ControllerState,
    now: Instant,
    hasher: &mut H,
    on_epoch: fn(&mut H, LeaderEpoch),
) {
    let now = state.running_time.map_or(now, |mut time| time.read(now));
    let image = &state.image;
    for broker in image.brokers() {
        let has_session = state.sessions.has_valid_session(broker.id, broker.epoch, now);
        (broker.is_active(), has_session).hash(hasher);
    }
    for (topic, index, _) in image.partitions() {
        image.former_elr(topic.id, index).hash(hasher);
    }
    state.recoveries.hash(image, hasher, on_epoch);
}
