//! Finds log start offsets that local retention has moved, so that the next fetch reports them.
//!
//! A sweep over the partitions starts only after some log start offset on this broker has changed,
//! and is spread over several requests.

use std::ops::Bound::{Excluded, Unbounded};

use replication::fetch_session::PartitionKey;

use crate::access::ReplicaAccess;
use crate::core::FetcherCore;

const PARTITIONS_PER_REQUEST: usize = 256;

#[derive(Clone, Debug, Default)]
pub(crate) struct LogStartSweep {
    /// [`ReplicaAccess::log_start_moves`] when the last sweep began.
    moves: Option<u64>,
    /// The last partition checked, while a sweep is in progress.
    checked: Option<PartitionKey>,
}

impl FetcherCore {
    pub(crate) fn sweep_log_starts(&mut self, access: &dyn ReplicaAccess) {
        let sweep = &mut self.log_start_sweep;
        let from = match sweep.checked.take() {
            Some(key) => Excluded(key),
            None => {
                let moves = access.log_start_moves();
                if std::mem::replace(&mut sweep.moves, moves) == moves && moves.is_some() {
                    return;
                }
                Unbounded
            }
        };
        let mut moved = Vec::new();
        let next = self.partitions.range_mut((from, Unbounded)).take(PARTITIONS_PER_REQUEST);
        for (at, (key, state)) in next.enumerate() {
            if let Ok(log) = access.log(&state.partition)
                && log.log_start_offset != state.log_start_offset
            {
                state.log_start_offset = log.log_start_offset;
                moved.push(key.clone());
            }
            if at + 1 == PARTITIONS_PER_REQUEST {
                sweep.checked = Some(key.clone());
            }
        }
        for key in moved {
            self.sync_session(&key);
        }
    }
}
