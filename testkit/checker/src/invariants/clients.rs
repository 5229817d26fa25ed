//! Client-visible invariants: no reads beyond the high watermark (INV-I7), monotonic latest offsets
//! (INV-I8), and one consistent history (INV-I15).

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::{LeaderEpoch, Offset, TopicIdPartition};

use super::{FaultModel, Violation, violation};

/// One fetch response received by a consumer.
#[derive(Clone, Debug)]
pub struct ReadCheck<'a> {
    /// Consumer and assignment ids. Offsets must increase within an assignment.
    pub consumer: (u32, u32),
    /// The response's high watermark, or its last stable offset under `read_committed`.
    pub high_watermark: Offset,
    /// Under `read_committed`, the fetch offset and the consumer's next position.
    pub committed_within: Option<(Offset, Offset)>,
    /// Base offsets of the returned batches.
    pub batch_bases: &'a [Offset],
    /// The returned records, starting at the fetch offset.
    pub records: &'a [(Offset, Bytes)],
}

/// The outcome of a send, as seen by the producer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SendOutcome {
    /// Acknowledged at this offset.
    Acked(Offset),
    /// Definitely not written.
    Failed,
    /// Possibly written.
    Unknown,
}

/// A completed send, as seen by the producer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SendRecord {
    /// The producer.
    pub producer: u32,
    /// The target partition.
    pub partition: TopicIdPartition,
    /// The requested `acks` level.
    pub acks: i16,
    /// The records' values, each unique in the run; empty for a tombstone.
    pub values: Vec<Bytes>,
    /// The outcome.
    pub outcome: SendOutcome,
    /// Whether it was retried without a sequence number and so may be duplicated.
    pub may_repeat: bool,
}

#[derive(Debug, Default)]
pub(super) struct ClientTracker {
    /// The last offset each assignment has read.
    positions: BTreeMap<(u32, u32, TopicIdPartition), Offset>,
    /// Each client's most recent ListOffsets result for the latest offset.
    latest: BTreeMap<(u32, TopicIdPartition), (LeaderEpoch, Offset)>,
    sends: Vec<SendRecord>,
    /// The last offset acknowledged to each producer with acks=all.
    acked: BTreeMap<(u32, TopicIdPartition), Offset>,
}

/// No batch starts at or beyond the response's high watermark (INV-I7).
pub(super) fn check_visibility(read: &ReadCheck<'_>, found: &mut Vec<Violation>) {
    let beyond = read.batch_bases.iter().find(|base| **base >= read.high_watermark);
    if let Some(base) = beyond {
        found.push(violation(
            "I7",
            format!("fetch with high watermark {} returned a batch at {base}", read.high_watermark),
        ));
    }
}

impl ClientTracker {
    pub(super) fn on_read(
        &mut self,
        partition: &TopicIdPartition,
        read: &ReadCheck<'_>,
        found: &mut Vec<Violation>,
    ) {
        let key = (read.consumer.0, read.consumer.1, partition.clone());
        for (offset, _) in read.records {
            let before = self.positions.insert(key.clone(), *offset);
            if before.is_some_and(|before| before >= *offset) {
                found.push(violation(
                    "I15",
                    format!("consumer {:?} read offset {offset} after {before:?}", read.consumer),
                ));
            }
        }
    }

    pub(super) fn on_latest_offset(
        &mut self,
        client: u32,
        partition: &TopicIdPartition,
        epoch: LeaderEpoch,
        offset: Offset,
        found: &mut Vec<Violation>,
    ) {
        let key = (client, partition.clone());
        let before = self.latest.get(&key).copied();
        if let Some((known_epoch, known)) = before {
            // A deposed leader may return a stale offset.
            if epoch < known_epoch {
                return;
            }
            if !super::definitions::monotonic_offsets(offset, known) {
                found.push(violation(
                    "I8",
                    format!(
                        "latest offset regressed from {known} (epoch {known_epoch}) to {offset} \
                         (epoch {epoch})"
                    ),
                ));
            }
        }
        self.latest.insert(key, (epoch, offset));
    }

    pub(super) fn on_send(
        &mut self,
        model: FaultModel,
        send: SendRecord,
        found: &mut Vec<Violation>,
    ) {
        if !model.unclean_elections
            && send.acks == -1
            && let SendOutcome::Acked(offset) = send.outcome
        {
            let key = (send.producer, send.partition.clone());
            let before = self.acked.insert(key, offset);
            if before.is_some_and(|before| before >= offset) {
                found.push(violation(
                    "I15",
                    format!(
                        "producer {} received an ack for offset {offset} after {before:?}",
                        send.producer
                    ),
                ));
            }
        }
        self.sends.push(send);
    }

    /// Checks every send of the run against the final read, which begins at `start` (INV-I15).
    pub(super) fn check_final(
        &self,
        model: FaultModel,
        partition: &TopicIdPartition,
        (start, records): (Offset, &[(Offset, Bytes)]),
        is_replaced: &dyn Fn(Offset) -> bool,
        found: &mut Vec<Violation>,
    ) {
        let mut offsets: BTreeMap<&Bytes, Vec<Offset>> = BTreeMap::new();
        for (offset, value) in records {
            offsets.entry(value).or_default().push(*offset);
        }
        let at_offset: BTreeMap<Offset, &Bytes> =
            records.iter().map(|(offset, value)| (*offset, value)).collect();
        if at_offset.len() != records.len() {
            found.push(violation("I15", "the final read returned an offset twice".into()));
        }
        for send in self.sends.iter().filter(|send| send.partition == *partition) {
            check_send(model, send, start, &offsets, &at_offset, is_replaced, found);
        }
    }
}

fn check_send(
    model: FaultModel,
    send: &SendRecord,
    start: Offset,
    offsets: &BTreeMap<&Bytes, Vec<Offset>>,
    at_offset: &BTreeMap<Offset, &Bytes>,
    is_replaced: &dyn Fn(Offset) -> bool,
    found: &mut Vec<Violation>,
) {
    for (at, value) in send.values.iter().enumerate() {
        // Tombstones have no unique value, so they cannot be counted.
        let times = offsets.get(value).filter(|_| !value.is_empty()).map_or(0, Vec::len);
        if times > 1 && !send.may_repeat {
            found.push(violation(
                "I15",
                format!("{value:?} appears {times} times, at {:?}", offsets[value]),
            ));
        }
        match send.outcome {
            SendOutcome::Failed if times > 0 => {
                let what = format!("{value:?} was rejected but appears at {:?}", offsets[value]);
                found.push(violation("I15", what));
            }
            SendOutcome::Acked(base) if send.acks == -1 && !model.unclean_elections => {
                let offset = Offset(base.get() + at as i64);
                let is_present = at_offset.get(&offset) == Some(&value);
                // A delayed duplicate of the record may itself have superseded it.
                let was_cleaned = (times == 0 || send.may_repeat) && is_replaced(offset);
                if !is_present && !was_cleaned && offset >= start {
                    found.push(violation(
                        "I15",
                        format!(
                            "{value:?} was acknowledged at {offset}, but the final read found {:?}",
                            at_offset.get(&offset)
                        ),
                    ));
                }
            }
            _ => {}
        }
    }
}
