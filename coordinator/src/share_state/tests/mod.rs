//! Tests of the share coordinator, and the log that they run it on.

mod kafka;
mod random;
mod rules;

use protocol::{ErrorCode, LeaderEpoch, Offset, Uuid};

use super::*;

const NOW_MS: i64 = 1_700_000_000_000;
const COLD: Duration = Duration::from_secs(300);

/// A first offset, last offset, delivery state and delivery count.
type Range = (i64, i64, i8, i16);

fn key(partition: i32) -> SharePartitionKey {
    SharePartitionKey { group: "g".into(), topic_id: Uuid([1; 16]), partition }
}

fn batches(ranges: &[Range]) -> Vec<StateBatch> {
    let batch = |&(first, last, delivery_state, delivery_count): &Range| StateBatch {
        first_offset: Offset(first),
        last_offset: Offset(last),
        delivery_state,
        delivery_count,
    };
    ranges.iter().map(batch).collect()
}

fn initialize(state_epoch: i32, start_offset: i64) -> StateRequest {
    StateRequest::Initialize { state_epoch, start_offset: Offset(start_offset) }
}

fn read(leader_epoch: i32) -> StateRequest {
    StateRequest::Read { leader_epoch: LeaderEpoch(leader_epoch), log_epochs: Vec::new() }
}

/// A write in a state epoch and a leader epoch.
fn write(epochs: (i32, i32), start_offset: i64, complete: i32, ranges: &[Range]) -> StateRequest {
    StateRequest::Write(StateWrite {
        state_epoch: epochs.0,
        leader_epoch: LeaderEpoch(epochs.1),
        start_offset: Offset(start_offset),
        delivery_complete_count: complete,
        batches: batches(ranges),
    })
}

fn state(state_epoch: i32, start_offset: i64, ranges: &[Range]) -> StateResponse {
    let (start_offset, batches) = (Offset(start_offset), batches(ranges));
    StateResponse::State(StoredState { state_epoch, start_offset, batches })
}

/// A shard and every record that it has written. Nothing is committed until a test reports it.
struct Fixture {
    shard: ShareStateShard,
    log: Vec<StateRecord>,
    now_ms: i64,
}

impl Fixture {
    fn new(updates_per_snapshot: usize) -> Self {
        Self { shard: ShareStateShard::new(updates_per_snapshot), log: Vec::new(), now_ms: NOW_MS }
    }

    fn call(&mut self, partition: i32, request: &StateRequest) -> Result<StateResponse, ErrorCode> {
        let result = self.shard.handle_request(&key(partition), request, true, self.now_ms);
        let (record, response) = result.map_err(|error| error.code)?;
        self.append(record);
        Ok(response)
    }

    fn run(&mut self, partition: i32, requests: &[StateRequest]) {
        for request in requests {
            self.call(partition, request).unwrap();
        }
    }

    fn append(&mut self, records: impl IntoIterator<Item = StateRecord>) {
        for record in records {
            self.shard.handle_written(Offset(self.log.len() as i64), record.clone());
            self.log.push(record);
        }
    }

    /// Lets the cold interval pass, and returns the number of snapshots that were then written.
    fn snapshot_cold(&mut self) -> usize {
        self.now_ms += COLD.as_millis() as i64;
        let snapshots = self.shard.cold_snapshots(COLD, self.now_ms);
        self.append(snapshots.clone());
        snapshots.len()
    }

    fn commit_all(&mut self) {
        self.shard.handle_committed(Offset(self.log.len() as i64 - 1));
    }

    /// Loads a new shard from the encoded records at these offsets.
    fn load(&self, offsets: std::ops::Range<usize>) -> ShareStateShard {
        let mut shard = ShareStateShard::new(self.shard.updates_per_snapshot);
        for offset in offsets {
            let (key, value) = self.log[offset].encode().unwrap();
            shard.replay(Offset(offset as i64), StateRecord::decode(key, value).unwrap().unwrap());
        }
        shard
    }
}
