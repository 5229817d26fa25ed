//! Encoding and decoding of `__share_group_state` records.

use bytes::Bytes;
use protocol::messages::{
    ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue, share_snapshot_value,
    share_update_value,
};
use protocol::{LeaderEpoch, Message, Offset};

use super::batches::merge;
use super::{SharePartitionKey, StateBatch, StateSummary};
use crate::record::{RecordError, decode_value, prefixed, split};

const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;
const VERSION: i16 = 0;

/// Converts between [`StateBatch`] and generated structs that have the same fields.
macro_rules! batch_conversions {
    ($($wire:ty),*) => {$(
        impl From<&$wire> for StateBatch {
            fn from(batch: &$wire) -> Self {
                Self {
                    first_offset: Offset(batch.first_offset),
                    last_offset: Offset(batch.last_offset),
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                }
            }
        }

        impl From<&StateBatch> for $wire {
            fn from(batch: &StateBatch) -> Self {
                Self {
                    first_offset: batch.first_offset.get(),
                    last_offset: batch.last_offset.get(),
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                    ..Self::default()
                }
            }
        }
    )*};
}

batch_conversions!(
    share_snapshot_value::StateBatch,
    share_update_value::StateBatch,
    protocol::messages::read_share_group_state_response::StateBatch,
    protocol::messages::write_share_group_state_request::StateBatch
);

/// The whole state of a share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Snapshot {
    pub(super) snapshot_epoch: i32,
    pub(super) summary: StateSummary,
    pub(super) created_ms: i64,
    /// Differs from `created_ms` only in a cold snapshot, which repeats unchanged state.
    pub(super) written_ms: i64,
    pub(super) batches: Vec<StateBatch>,
}

/// A change since the last snapshot. An epoch or offset of -1 leaves the stored one unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Update {
    pub(super) snapshot_epoch: i32,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) start_offset: Offset,
    pub(super) delivery_complete_count: i32,
    pub(super) batches: Vec<StateBatch>,
}

impl Snapshot {
    pub(super) fn apply(&mut self, update: &Update) {
        let summary = &mut self.summary;
        summary.leader_epoch = summary.leader_epoch.max(update.leader_epoch);
        summary.start_offset = summary.start_offset.max(update.start_offset);
        summary.delivery_complete_count = update.delivery_complete_count;
        self.batches = merge(self.batches.iter().chain(&update.batches), summary.start_offset);
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Snapshot(Snapshot),
    Update(Update),
    Tombstone,
}

/// A record of the state topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateRecord {
    pub(super) key: SharePartitionKey,
    pub(super) change: Change,
}

impl StateRecord {
    /// Encodes the key and the value in Kafka's format.
    ///
    /// # Errors
    /// If the group id is too long to encode.
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), RecordError> {
        let SharePartitionKey { ref group, topic_id, partition } = self.key;
        let group_id = group.to_string();
        let key = match self.change {
            Change::Update(_) => {
                prefixed(UPDATE, &ShareUpdateKey { group_id, topic_id, partition }, VERSION)
            }
            _ => prefixed(SNAPSHOT, &ShareSnapshotKey { group_id, topic_id, partition }, VERSION),
        };
        let value = match &self.change {
            Change::Snapshot(state) => Some(prefixed(VERSION, &snapshot_value(state), VERSION)?),
            Change::Update(update) => Some(prefixed(VERSION, &update_value(update), VERSION)?),
            Change::Tombstone => None,
        };
        Ok((key?, value))
    }

    /// Decodes a record. Returns `None` if it is not of a type that the share coordinator writes.
    ///
    /// # Errors
    /// If the record is malformed.
    pub fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self>, RecordError> {
        let (record_type, key) = split(key)?;
        let change = match (record_type, value) {
            (SNAPSHOT, Some(value)) => Change::Snapshot(snapshot_of(&decode_value(value)?)),
            (SNAPSHOT, None) => Change::Tombstone,
            (UPDATE, Some(value)) => Change::Update(update_of(&decode_value(value)?)),
            _ => return Ok(None),
        };
        // Both types of key have the same fields.
        let ShareSnapshotKey { group_id, topic_id, partition } = Message::from_bytes(key, VERSION)?;
        let key = SharePartitionKey { group: group_id.into(), topic_id, partition };
        Ok(Some(Self { key, change }))
    }
}

fn snapshot_value(snapshot: &Snapshot) -> ShareSnapshotValue {
    ShareSnapshotValue {
        snapshot_epoch: snapshot.snapshot_epoch,
        state_epoch: snapshot.summary.state_epoch,
        leader_epoch: snapshot.summary.leader_epoch.get(),
        start_offset: snapshot.summary.start_offset.get(),
        delivery_complete_count: snapshot.summary.delivery_complete_count,
        create_timestamp: snapshot.created_ms,
        write_timestamp: snapshot.written_ms,
        state_batches: snapshot.batches.iter().map(Into::into).collect(),
        ..ShareSnapshotValue::default()
    }
}

fn snapshot_of(value: &ShareSnapshotValue) -> Snapshot {
    Snapshot {
        snapshot_epoch: value.snapshot_epoch,
        summary: StateSummary {
            state_epoch: value.state_epoch,
            leader_epoch: LeaderEpoch(value.leader_epoch),
            start_offset: Offset(value.start_offset),
            delivery_complete_count: value.delivery_complete_count,
        },
        created_ms: value.create_timestamp,
        written_ms: value.write_timestamp,
        batches: value.state_batches.iter().map(Into::into).collect(),
    }
}

fn update_value(update: &Update) -> ShareUpdateValue {
    ShareUpdateValue {
        snapshot_epoch: update.snapshot_epoch,
        leader_epoch: update.leader_epoch.get(),
        start_offset: update.start_offset.get(),
        delivery_complete_count: update.delivery_complete_count,
        state_batches: update.batches.iter().map(Into::into).collect(),
        ..ShareUpdateValue::default()
    }
}

fn update_of(value: &ShareUpdateValue) -> Update {
    Update {
        snapshot_epoch: value.snapshot_epoch,
        leader_epoch: LeaderEpoch(value.leader_epoch),
        start_offset: Offset(value.start_offset),
        delivery_complete_count: value.delivery_complete_count,
        batches: value.state_batches.iter().map(Into::into).collect(),
    }
}
