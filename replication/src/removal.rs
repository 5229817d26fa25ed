//! Replication of a log from which compaction has removed tombstones or transaction markers (T13).
//!
//! A follower below the leader's *removal offset* may hold a value whose tombstone it will never
//! receive, or a transaction whose marker it will never receive. So:
//!
//! - The leader reports its removal offset to a follower that is below it.
//! - The follower makes a new copy of the log, under the rules in `log_copy.rs`.
//! - The leader removes nothing that would restart a follower whose broker is alive.
//!
//! Waiting for every replica before a removal would need the same repair for a restored backup, and
//! would let a dead broker stop the cleaning.
//!
//! Kafka's protocol has no such field. Highwater's leaders use a tagged one, for followers only.

use protocol::messages::fetch_response::PartitionData;
use protocol::{BrokerEpoch, NodeId, Offset, UnknownTaggedField};

use crate::PartitionState;
use crate::bugs::{self, HistoricalBug};

/// Far above the tags that Kafka assigns.
pub(crate) const TAG: u32 = 0x4857;

/// The removal offset to report to a follower, if it is below it.
pub fn to_report(removal_offset: Offset, fetch_offset: Offset) -> Option<Offset> {
    // Bug: the follower continues across the gap.
    (fetch_offset < removal_offset && !bugs::is_active(HistoricalBug::UncoordinatedCompaction))
        .then_some(removal_offset)
}

/// Adds the leader's removal offset to a partition of a Fetch response.
pub fn report(data: &mut PartitionData, removal_offset: Offset) {
    let bytes = removal_offset.get().to_be_bytes().to_vec();
    data.unknown_tagged_fields.push(UnknownTaggedField { tag: TAG, data: bytes.into() });
}

/// The removal offset in a partition of a Fetch response.
pub fn reported(data: &PartitionData) -> Option<Offset> {
    let field = data.unknown_tagged_fields.iter().find(|field| field.tag == TAG)?;
    Some(Offset(i64::from_be_bytes(*field.data.first_chunk()?)))
}

/// The follower with the lowest log end offset, among those that have fetched from this leader and
/// whose broker is still unfenced in the same broker epoch. A broker that is down is not waited for.
pub fn slowest_follower(
    state: &PartitionState,
    live_epoch: impl Fn(NodeId) -> Option<BrokerEpoch>,
) -> Option<(NodeId, Offset)> {
    if state.rules.has(HistoricalBug::UncoordinatedCompaction) {
        return None;
    }
    let live = state.followers().filter(|(id, follower)| {
        follower.broker_epoch.is_some() && follower.broker_epoch == live_epoch(*id)
    });
    live.map(|(id, follower)| (id, follower.log_end.offset)).min_by_key(|(_, end)| *end)
}
