//! Cleaner test harness: a log with keys, tombstones and transactions, and a reference model of
//! what compaction must retain.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use protocol::records::{
    BatchBuilder, BatchViews, Compression, EndTransactionMarker, ProducerStamp, ReadBuffer,
};
use protocol::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use storage::cleaner::{Cleaning, CleaningStep, OffsetMap};
use storage::memory::{Crash, SimDisk};
use storage::{Disk, LeaderAppend, LeaderAppendOptions, Log, LogConfig};

use crate::common::{DIR, LogBuilder, now, read_all};

pub const EPOCH: i32 = 1;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sent {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub timestamp: i64,
    pub producer: i64,
    pub transactional: bool,
}

/// A batch to write. Each record is a key number and whether it has a value.
#[derive(Clone, Debug)]
pub struct Write {
    pub records: Vec<(u8, bool)>,
    pub compression: Compression,
    /// The producer id, or 0 for a non-idempotent producer.
    pub producer: i64,
    pub transactional: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Marker {
    producer: i64,
    commit: bool,
}

/// Every appended record that has not been truncated, by offset.
#[derive(Clone, Debug, Default)]
pub struct Model {
    pub sent: BTreeMap<i64, Sent>,
    markers: BTreeMap<i64, Marker>,
    /// Producer, first offset, last offset and last sequence of every batch with a producer.
    batches: Vec<(i64, i64, i64, i32)>,
    pub end: i64,
    pub start: i64,
    /// The first offset that has never been cleanable.
    pub untouched: i64,
}

impl Model {
    pub fn truncate(&mut self, end: i64) {
        self.sent.split_off(&end);
        self.markers.split_off(&end);
        self.batches.retain(|(_, _, last, _)| *last < end);
        self.end = end;
        self.untouched = self.untouched.min(end);
    }

    /// Whether the record's transaction committed, or `None` while it is open. Non-transactional
    /// records count as committed.
    fn committed(&self, offset: i64, sent: &Sent) -> Option<bool> {
        if !sent.transactional {
            return Some(true);
        }
        let mut later = self.markers.range(offset..);
        later.find(|(_, marker)| marker.producer == sent.producer).map(|(_, marker)| marker.commit)
    }

    /// Committed records, in offset order.
    fn committed_records(&self) -> impl Iterator<Item = (i64, &Sent)> {
        let all = self.sent.range(self.start..);
        all.filter(|(offset, sent)| self.committed(**offset, sent) == Some(true))
            .map(|(offset, sent)| (*offset, sent))
    }

    fn last_batch(&self, producer: i64) -> Option<(i64, i32)> {
        let found = self.batches.iter().rfind(|(id, ..)| *id == producer);
        found.map(|(_, _, last, sequence)| (*last, *sequence))
    }
}

pub struct Harness {
    pub disk: SimDisk,
    pub log: Log<SimDisk>,
    pub config: LogConfig,
    pub model: Model,
    pub high_watermark: i64,
    /// The value in `cleaner-offset-checkpoint`.
    pub checkpoint: Option<Offset>,
    pub flushed: i64,
    pub clock_ms: i64,
    sequences: BTreeMap<i64, i32>,
    /// Producers with an open transaction.
    open: BTreeSet<i64>,
}

impl Harness {
    pub fn new(config: LogConfig) -> Self {
        let disk = SimDisk::unordered();
        let cache = storage::FileCache::new(1);
        let log = LogBuilder::new(&disk, Path::new(DIR), config.clone()).cached(&cache).open();
        let clock_ms = 10_000;
        Self {
            disk,
            log,
            config,
            model: Model::default(),
            high_watermark: 0,
            checkpoint: None,
            flushed: 0,
            clock_ms,
            sequences: BTreeMap::new(),
            open: BTreeSet::new(),
        }
    }

    fn append_bytes(&mut self, batch: &Bytes) -> i64 {
        let options = LeaderAppendOptions::CLIENT;
        let now = now(self.clock_ms);
        let appended = self.log.append_as_leader(batch, LeaderEpoch(EPOCH), options, now);
        let Ok(LeaderAppend::Appended(info)) = appended else { panic!("not appended") };
        self.model.end = info.last_offset.0 + 1;
        info.base_offset.0
    }

    pub fn write(&mut self, write: &Write) {
        self.clock_ms += 7;
        let mut stamp = ProducerStamp::NONE;
        let mut transactional = false;
        if write.producer > 0 {
            let sequence = self.sequences.get(&write.producer).map_or(0, |last| last + 1);
            let (id, epoch) = (ProducerId(write.producer), ProducerEpoch(0));
            stamp = ProducerStamp { id, epoch, base_sequence: sequence };
            // The log rejects non-transactional batches during an open transaction.
            transactional = write.transactional || self.open.contains(&write.producer);
        }
        let mut builder =
            BatchBuilder::new(Offset(0)).compression(write.compression).producer(stamp);
        if transactional {
            builder = builder.transactional();
            self.open.insert(write.producer);
        }
        let mut sent = Vec::new();
        for (at, (key, has_value)) in write.records.iter().enumerate() {
            let timestamp = self.clock_ms + (at as i64 * 3) % 5;
            let key = (*key < 200).then(|| format!("key-{key}").into_bytes());
            let value = has_value.then(|| format!("value at {}", self.clock_ms).into_bytes());
            let headers = [(&b"h"[..], None), (&b"n"[..], Some(&b"1"[..]))];
            builder.append(timestamp, key.as_deref(), value.as_deref(), headers).expect("fits");
            sent.push(Sent { key, value, timestamp, producer: write.producer, transactional });
        }
        let base = self.append_bytes(&builder.build().expect("builds"));
        let last = base + sent.len() as i64 - 1;
        if write.producer > 0 {
            let sequence = stamp.base_sequence + sent.len() as i32 - 1;
            self.sequences.insert(write.producer, sequence);
            self.model.batches.push((write.producer, base, last, sequence));
        }
        self.model.sent.extend((base..).zip(sent));
    }

    pub fn end_transaction(&mut self, producer: i64, commit: bool) {
        if !self.open.remove(&producer) {
            return;
        }
        self.clock_ms += 3;
        let marker = EndTransactionMarker { commit, coordinator_epoch: 3 };
        let stamp = (ProducerId(producer), ProducerEpoch(0));
        let batch = marker.build(Offset(0), LeaderEpoch(0), self.clock_ms, stamp).expect("builds");
        let base = self.append_bytes(&batch);
        self.model.markers.insert(base, Marker { producer, commit });
    }

    pub fn commit_to(&mut self, high_watermark: i64) {
        self.high_watermark = self.high_watermark.max(high_watermark.min(self.model.end));
        self.log.on_high_watermark(Offset(self.high_watermark));
    }

    pub fn last_stable_offset(&self) -> Offset {
        let unstable = self.log.first_unstable_offset().unwrap_or(Offset(i64::MAX));
        unstable.min(Offset(self.high_watermark))
    }

    /// Begins a cleaning if there is anything to clean.
    pub fn begin(&mut self) -> storage::Result<Option<Cleaning<SimDisk>>> {
        let now = now(self.clock_ms);
        let cleanable = self.log.cleanable(self.last_stable_offset(), now)?.expect("compacted");
        assert!(
            cleanable.first_uncleanable <= self.last_stable_offset().max(cleanable.first_dirty)
        );
        if cleanable.dirty_bytes == 0 {
            return Ok(None);
        }
        self.model.untouched = self.model.untouched.max(cleanable.first_uncleanable.0);
        self.log.begin_cleaning(&cleanable, now).map(Some)
    }

    /// Runs one step. Returns true if there is more to do.
    pub fn step(
        &mut self,
        cleaning: &mut Cleaning<SimDisk>,
        map: &mut OffsetMap,
    ) -> storage::Result<bool> {
        match cleaning.step(map, 150)? {
            CleaningStep::Worked(_) => Ok(true),
            CleaningStep::Install => self.log.install_cleaned(cleaning, now(self.clock_ms)),
            CleaningStep::Done => {
                if self.log.complete_cleaning(cleaning)? {
                    self.checkpoint = self.log.cleaner_offset();
                }
                self.flushed = self.log.recovery_point().0;
                Ok(false)
            }
        }
    }

    /// Runs a full cleaning, propagating disk errors.
    pub fn clean(&mut self, keys: usize) -> storage::Result<()> {
        let mut map = OffsetMap::new(keys * 24, 0.9, [3, 4]);
        let Some(mut cleaning) = self.begin()? else { return Ok(()) };
        while self.step(&mut cleaning, &mut map)? {}
        self.log.remove_deleted_files(now(self.clock_ms).monotonic)?;
        Ok(())
    }

    pub fn try_reopen(&self, disk: &SimDisk) -> storage::Result<Log<SimDisk>> {
        let mut log_builder = LogBuilder::new(disk, Path::new(DIR), self.config.clone());
        // The topic's configs are not known when a broker opens its logs.
        log_builder.config.compact = false;
        log_builder.start = self.model.start;
        log_builder.recovery_point = self.flushed;
        log_builder.high_watermark = Offset(self.high_watermark);
        log_builder.cleaner_offset = self.checkpoint;
        let mut log = log_builder.try_open()?;
        log.set_config(self.config.clone());
        Ok(log)
    }

    pub fn crash(&mut self, crash: Crash) {
        self.disk = self.disk.after_crash(crash);
        self.log = self.try_reopen(&self.disk).expect("the log opens");
        self.after_reopening(crash);
    }

    pub fn after_reopening(&mut self, crash: Crash) {
        let end = self.log.log_end_offset().0;
        assert!(
            end <= self.model.end,
            "recovered past the model's end: {end} > {}",
            self.model.end
        );
        assert!(end >= self.flushed, "log end {end} is below flushed offset {}", self.flushed);
        if crash == Crash::KeepAll {
            assert_eq!(end, self.model.end, "a killed process loses nothing");
        }
        self.model.truncate(end);
        self.high_watermark = self.high_watermark.min(end);
        self.log.on_high_watermark(Offset(self.high_watermark));
        self.resume();
    }

    pub fn truncate(&mut self, to: i64) {
        let to = to.clamp(self.high_watermark, self.model.end);
        let point = self.log.truncation_point(Offset(to)).expect("found");
        self.checkpoint = self.checkpoint.map(|cleaned| cleaned.min(point));
        self.log.truncate_to(Offset(to), now(self.clock_ms)).expect("truncates");
        let end = self.log.log_end_offset().0;
        assert_eq!(end, point.0);
        assert!(
            end >= self.high_watermark.min(self.model.end),
            "truncated below the high watermark"
        );
        self.model.truncate(end);
        self.flushed = self.flushed.min(end);
        self.resume();
    }

    /// Resets the test producers from the log's producer state.
    fn resume(&mut self) {
        self.sequences.clear();
        self.open.clear();
        let ids: Vec<i64> = (1..4).collect();
        for id in ids {
            if let Some(entry) = self.log.producers().entry(ProducerId(id)) {
                self.sequences.insert(id, entry.last_sequence());
                if entry.current_transaction_first_offset.is_some() {
                    self.open.insert(id);
                }
            }
        }
    }

    /// Checks every guarantee that readers rely on.
    pub fn check(&self) {
        let bytes = read_all(&self.log, self.log.log_start_offset());
        let present = self.check_batches(&bytes);
        self.check_untouched(&present);
        self.check_latest(&present);
        self.check_read_committed(&bytes);
        self.check_producers();
        self.check_lookups(&present);
    }

    /// Checks that each record matches the one sent at its offset, and returns the records.
    fn check_batches(&self, bytes: &[u8]) -> BTreeMap<i64, Sent> {
        let mut present = BTreeMap::new();
        let mut next = Offset(0);
        let mut ends = BTreeSet::new();
        let mut buffer = ReadBuffer::new();
        for view in BatchViews::new(bytes) {
            let view = view.expect("complete batch");
            view.check_crc().expect("intact");
            view.check_counts().expect("valid counts");
            assert!(view.base_offset() >= next, "batches overlap");
            next = view.next_offset();
            ends.insert(next);
            if view.is_control() {
                continue;
            }
            for record in view.records(&mut buffer, 1 << 20).expect("readable") {
                let record = record.expect("well formed");
                let sent = self.model.sent.get(&record.offset.0).expect("was sent");
                assert_eq!(record.key, sent.key.as_deref(), "at {}", record.offset);
                assert_eq!(record.value, sent.value.as_deref(), "at {}", record.offset);
                assert_eq!(record.timestamp, sent.timestamp, "at {}", record.offset);
                assert_eq!(record.headers.len(), 2);
                if record.offset >= self.log.log_start_offset() {
                    present.insert(record.offset.0, sent.clone());
                }
            }
        }
        assert_eq!(self.log.log_end_offset().0, self.model.end);
        // A segment ends where the next one begins, so that recovery and followers miss nothing.
        let start = self.log.log_start_offset();
        for base in self.log.segment_base_offsets().filter(|base| *base > start) {
            assert!(ends.contains(&base), "no batch ends at segment {base}");
        }
        present
    }

    fn check_untouched(&self, present: &BTreeMap<i64, Sent>) {
        let from = self.model.untouched.max(self.log.log_start_offset().0);
        let expected: Vec<_> = self.model.sent.range(from..).collect();
        let found: Vec<_> = present.range(from..).collect();
        assert_eq!(found, expected, "uncleanable records from offset {from}");
    }

    /// Each key's latest value must exist. A tombstone may be removed only with all earlier values.
    fn check_latest(&self, present: &BTreeMap<i64, Sent>) {
        let mut latest = BTreeMap::new();
        for (offset, sent) in self.model.committed_records() {
            if let Some(key) = &sent.key {
                latest.insert(key.clone(), (offset, sent));
            }
        }
        for (key, (offset, sent)) in latest {
            if present.contains_key(&offset) {
                continue;
            }
            assert!(sent.value.is_none(), "the last value of {key:?} at {offset} is gone");
            let older = present.iter().find(|(at, other)| {
                **at < offset
                    && other.key.as_ref() == Some(&key)
                    && self.model.committed(**at, other) == Some(true)
            });
            assert_eq!(older, None, "the tombstone at {offset} is gone");
        }
    }

    /// A consumer that applies the aborted transaction list must see exactly the committed records.
    fn check_read_committed(&self, bytes: &[u8]) {
        let start = self.log.log_start_offset();
        let end = self.last_stable_offset();
        let aborted = self.log.aborted_transactions(start, end).expect("searched");
        let mut skipping: BTreeSet<i64> = BTreeSet::new();
        let mut ahead = aborted.iter().peekable();
        let mut buffer = ReadBuffer::new();
        for view in BatchViews::new(bytes) {
            let view = view.expect("complete batch");
            if view.base_offset() >= end {
                break;
            }
            while ahead.peek().is_some_and(|entry| entry.first_offset <= view.last_offset()) {
                skipping.extend(ahead.next().map(|entry| entry.producer_id.0));
            }
            let producer = view.producer_id().0;
            if view.is_control() {
                skipping.remove(&producer);
                continue;
            }
            let skipped = view.is_transactional() && skipping.contains(&producer);
            for record in view.records(&mut buffer, 1 << 20).expect("readable") {
                let offset = record.expect("well formed").offset.0;
                let committed = self.model.committed(offset, &self.model.sent[&offset]);
                assert_eq!(committed, Some(!skipped), "the record at {offset}");
            }
        }
    }

    fn check_producers(&self) {
        for id in 1..4 {
            let Some((last, sequence)) = self.model.last_batch(id) else { continue };
            if last < self.model.start {
                continue;
            }
            let entry = self.log.producers().entry(ProducerId(id)).expect("known");
            assert_eq!(entry.last_sequence(), sequence, "producer {id}");
            assert_eq!(entry.last_data_offset(), Offset(last), "producer {id}");
        }
    }

    /// Checks index lookups by offset, including gaps, and by timestamp.
    fn check_lookups(&self, present: &BTreeMap<i64, Sent>) {
        let start = self.log.log_start_offset().0;
        for offset in start..self.model.end {
            let info = self.log.read(Offset(offset), 1, self.log.log_end(), true).expect("reads");
            let bytes = info.records.read().expect("reads");
            let first = BatchViews::new(&bytes).next().expect("a batch").expect("complete batch");
            assert!(first.last_offset().0 >= offset, "offset {offset} returned an earlier batch");
        }
        for time in present.values().map(|sent| sent.timestamp) {
            for time in [time, time + 1] {
                let found = self.log.find_by_timestamp(time).expect("searched");
                let found = found.map(|found| (found.offset.0, found.timestamp_ms));
                let expected = present.iter().find(|(_, sent)| sent.timestamp >= time);
                let expected = expected.map(|(offset, sent)| (*offset, sent.timestamp));
                // Markers have timestamps too, and are found like records.
                if found != expected {
                    let at = found.map_or(-1, |found| found.0);
                    assert!(
                        self.model.markers.contains_key(&at),
                        "timestamp {time} returned offset {at}"
                    );
                }
            }
        }
    }
}

/// The file names in the partition directory.
pub fn names(disk: &SimDisk) -> Vec<String> {
    disk.list(Path::new(DIR)).expect("listed").into_iter().map(|entry| entry.name).collect()
}
