//! What a caller needs to take the controller through every order of events, without a clock.

use std::hash::{Hash, Hasher};

use protocol::types::{LeaderEpoch, NodeId};
use replication::time::{Instant, Now};

use super::ControllerState;
use super::recovery::RECOVERY_TIMEOUT;
use crate::image::ClusterImage;
use crate::records::MetadataRecord;

/// A timer of the active controller.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Timeout {
    /// A broker's session expires (C01).
    Session(NodeId),
    /// Leadership returns to preferred replicas (C04).
    Rebalance,
    /// An intact last leader stops waiting for the brokers that are down (C09).
    RecoveryWait,
    /// An intact last leader stops waiting for any replica (C09).
    Recovery,
    /// Another controller becomes active, and has only a snapshot of the metadata (Q07).
    Failover,
}

/// Acts as if `timeout` expired now, and returns the resulting batch.
pub fn fire(state: &mut ControllerState, timeout: Timeout, host_time: Now) -> Vec<MetadataRecord> {
    let now = state.without_stalls(host_time.monotonic);
    match timeout {
        Timeout::Session(id) => state.expire_session(id),
        Timeout::Rebalance => state.elect_preferred_leaders(),
        Timeout::RecoveryWait => state.recover_partitions(now, state.config.session_timeout),
        Timeout::Recovery => state.recover_partitions(now, RECOVERY_TIMEOUT),
        Timeout::Failover => {
            let image = ClusterImage::from_snapshot(&state.image.to_snapshot());
            let image = image.expect("an image's snapshot is valid");
            let (successor, batch) =
                ControllerState::become_active(state.config.clone(), image, state.epoch, host_time);
            *state = successor;
            return batch;
        }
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
    let ControllerState {
        image,
        sessions,
        running_time,
        recoveries,
        // These are the same between any two requests.
        config: _,
        rules: _,
        batch: _,
        authorizer: _,
        access: _,
        next_rebalance: _,
        next_unclean_check: _,
        // These only number the records, and place and throttle new partitions.
        epoch: _,
        next_offset: _,
        rng: _,
        mutations: _,
    } = state;
    let now = running_time.map_or(now, |mut time| time.read(now));
    for broker in image.brokers() {
        (broker.id, broker.is_active()).hash(hasher);
        sessions.hash_broker(broker.id, broker.epoch, now, hasher);
    }
    for (topic, index, _) in image.partitions() {
        image.former_elr(topic.id, index).hash(hasher);
    }
    recoveries.hash(image, hasher, on_epoch);
}
