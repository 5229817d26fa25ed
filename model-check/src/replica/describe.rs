//! Describes a replica. Every field is named, so that a new one cannot be forgotten.

use protocol::BrokerEpoch;
use replication::PartitionSettings;
use replication::internal::{LeaderParts, StateParts, state_parts};
use replication::isr::IsrState;
use replication::replica_state::ReplicaState;

use super::{Brokers, Replica};
use crate::shape::{Describe, ShapeBuilder};

impl Describe for Replica {
    fn describe(&self, shape: &mut ShapeBuilder) {
        let Self {
            is_running,
            has_log,
            log,
            state,
            facts: _, // They repeat the state and the log.
            brokers: Brokers { incarnation, all: brokers },
            fetcher: _, // Its state shows in its request, apart from backoffs, which always elapse.
            request,
            proposal,
            next_proposal,
            unacknowledged,
            heartbeat,
        } = self;
        let StateParts { node, leader, leader_epoch, high_watermark, is_offline, leadership } =
            state_parts(state);
        shape.value((is_running, has_log, leader, high_watermark, is_offline));
        shape.broker_epoch(node, *incarnation);
        shape.leader_epoch(leader_epoch);
        shape.optional(leadership.as_ref());
        // A state's fingerprint adds the files that can still matter.
        log.contents.describe(shape);
        brokers.describe(shape);
        heartbeat.describe(shape);
        shape.optional(request.as_deref());
        shape.optional(proposal.as_ref().map(|(sent, _)| sent));
        shape.optional(next_proposal.as_ref());
        shape.epochs(unacknowledged.iter());
    }
}

impl Describe for LeaderParts<'_> {
    fn describe(&self, shape: &mut ShapeBuilder) {
        let Self {
            settings,
            partition_epoch,
            replicas,
            epoch_start,
            leading_since,
            isr,
            followers,
            deletions,
            pending_deletion,
        } = *self;
        shape.optional(deletions.as_ref());
        shape.value(pending_deletion);
        let PartitionSettings { min_insync_replicas, replica_lag_time_max } = settings;
        shape.value((min_insync_replicas, replica_lag_time_max, replicas, epoch_start));
        shape.partition_epoch(partition_epoch);
        shape.leader_epoch(leading_since);
        // The proposal shows who joins or leaves.
        let (confirmed, proposal) = match isr {
            IsrState::Committed { isr } => (isr, None),
            IsrState::PendingExpand { committed, joining: _, proposal }
            | IsrState::PendingShrink { committed, leaving: _, proposal }
            | IsrState::PendingDeletion { committed, proposal } => (committed, Some(proposal)),
        };
        shape.value(confirmed);
        shape.optional(proposal);
        for (id, follower) in followers {
            let ReplicaState {
                log_end,
                log_start_offset,
                last_fetch_leader_log_end,
                last_fetch_time,
                last_caught_up_time,
                broker_epoch,
            } = *follower;
            shape.value((log_end, log_start_offset, last_caught_up_time, broker_epoch.is_some()));
            shape.broker_epoch(*id, broker_epoch.unwrap_or(BrokerEpoch::NONE));
            // The previous fetch matters only to a follower that is not caught up (H09).
            let previous = last_fetch_time.filter(|_| last_caught_up_time.is_none());
            shape.value(previous.map(|_| last_fetch_leader_log_end));
        }
    }
}
