//! A replica's log: the production log on a simulated disk.
//!
//! A log cannot be copied, so each new state is built by repeating the operations that led to it.

use std::path::Path;
use std::sync::OnceLock;

use anyhow::{Context, Result};
use bytes::Bytes;
use foldhash::HashMap;
use parking_lot::Mutex;
use protocol::records::{BatchBuilder, Batches};
use protocol::{BrokerEpoch, LeaderEpoch, NodeId, Offset, TopicPartition, Uuid};
use replication::{LeaderEpochCache, LogFacts, Rules};
use storage::checkpoint::{
    HIGH_WATERMARKS, LOG_START_OFFSETS, PartitionOffsets, RECOVERY_POINTS, read_leader_epochs,
    read_offsets,
};
use storage::internal::{abandon_stray_under, is_manifest_owed, keep_manifest_under, load_logs};
use storage::memory::{Crash, CrashKind, SimDisk, SimRandom};
use storage::{DynDisk, FlushScope, Identity, LeaderAppendOptions, LoadOptions, LogConfig, LogDir};

use crate::cluster::NOW;
use crate::records::Records;
use crate::settings::TOPIC;
use crate::shape::{Describe, Shape, ShapeBuilder};
use crate::shared::{Pool, Shared};

const DIRECTORY: &str = "/data";
const ANY_ID: Uuid = Uuid([1; 16]);

/// How a broker went down.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Shutdown {
    Crash,
    Clean,
    PowerLoss,
    Wipe,
}

/// A checkpoint file that is written periodically.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Checkpoint {
    HighWatermark,
    Epochs,
    LogStart,
}

/// How a broker went down, and what had reached its disk by then.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Outage {
    pub(crate) shutdown: Shutdown,
    /// The checkpoints that were up to date, one bit each.
    checkpoints: u8,
    /// The operating system had written the records below this offset to the disk.
    pub(crate) written_back: u8,
}

impl Outage {
    pub(crate) fn checkpoints(self) -> impl Iterator<Item = Checkpoint> {
        let all = [Checkpoint::HighWatermark, Checkpoint::Epochs, Checkpoint::LogStart];
        all.into_iter().filter(move |it| self.checkpoints >> *it as u8 & 1 == 1)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Operation {
    StartEpoch(LeaderEpoch),
    Append(LeaderEpoch),
    /// Appends a record of the first epoch, as a follower in the second.
    Copy(LeaderEpoch, LeaderEpoch),
    Truncate(Offset),
    Reset(Offset),
    RaiseStart(Offset),
    /// Applies retention, with this high watermark.
    Retain(Offset),
    /// Becomes a stray, and is restored as it would be by a later assignment.
    SetAside,
    /// Goes down with this high watermark, and recovers.
    Restart(Outage, Offset),
}

/// What a running broker can know about its log.
pub(crate) struct Contents {
    pub(crate) start: Offset,
    pub(crate) end: Offset,
    pub(crate) records: Records,
    pub(crate) epochs: LeaderEpochCache,
    pub(crate) last_deleted_epoch: Option<LeaderEpoch>,
}

impl Describe for Contents {
    fn describe(&self, shape: &mut ShapeBuilder) {
        let Self { start, end, records, epochs, last_deleted_epoch } = self;
        shape.value((start, end));
        shape.epochs(records.iter());
        shape.epochs(epochs.entries().iter().map(|it| (it.start_offset, it.epoch)));
        shape.leader_epoch(last_deleted_epoch.unwrap_or(LeaderEpoch::NONE));
    }
}

/// What else a later step can reveal.
#[derive(Hash)]
pub(crate) struct Files {
    pub(crate) after_restart: Shape,
    pub(crate) after_power_loss: Shape,
    pub(crate) after_deletion: Shape,
    pub(crate) after_deletion_and_restart: Shape,
}

pub(crate) struct Log {
    pub(crate) contents: Contents,
    pub(crate) files: Files,
    pub(crate) checkpointed_high_watermark: Offset,
    history: Vec<Operation>,
}

impl Describe for Log {
    fn describe(&self, shape: &mut ShapeBuilder) {
        // The history is only one of the ways to these contents and files.
        let Self { contents, files, checkpointed_high_watermark, history: _ } = self;
        contents.describe(shape);
        shape.value((files, checkpointed_high_watermark));
    }
}

impl Log {
    pub(crate) fn facts(&self) -> LogFacts {
        let Contents { start, end, .. } = self.contents;
        LogFacts { log_start: start, log_end: end.into(), first_unstable: None }
    }

    /// The members of `records` that this log neither has nor has deleted.
    pub(crate) fn lacks(&self, records: Records) -> Records {
        records - records.below(self.contents.start) - self.contents.records
    }

    fn after(history: Vec<Operation>, config: &LogConfig, rules: Rules) -> Result<Self> {
        let mut volume = Volume::open(SimDisk::new(), config, rules)?;
        for operation in &history {
            volume = volume.apply(*operation)?;
        }
        let Volume { disk, mut log, .. } = volume;
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        let stored = stored_records(&disk)?;
        let contents = Contents {
            start,
            end,
            records: stored - stored.below(start),
            epochs: log.epochs().clone(),
            last_deleted_epoch: log.last_deleted_epoch(),
        };
        let read = |name| -> Result<Offset> {
            Ok(read_offsets(&disk, Path::new(DIRECTORY), name)?
                .into_values()
                .next()
                .unwrap_or_default())
        };
        let (high_watermark, starts) =
            (read(HIGH_WATERMARKS)?, (read(LOG_START_OFFSETS)?, read(RECOVERY_POINTS)?));
        let (epochs, segments) =
            (read_leader_epochs(&disk, log.dir())?, Vec::from_iter(log.segment_base_offsets()));
        // The manifest decides what a restart knows about deleted records.
        let reopened = Volume::open(disk.after_crash(Crash::KeepAll), config, rules)?.log;
        let durable = disk.after_crash(Crash::KeepAll);
        durable.discard_unsynced_writes();
        let durable = stored_records(&durable)?;
        // The log reveals the epoch of its last deleted record only once it is empty.
        log.truncate_to(start, NOW)?;
        let files = Files {
            after_restart: Shape::of(|shape| shape.value(high_watermark)),
            after_power_loss: Shape::of(|shape| shape.epochs(durable.iter())),
            after_deletion: Shape::of(|shape| {
                shape.value(segments);
                shape.leader_epoch(log.last_deleted_epoch().unwrap_or(LeaderEpoch::NONE));
            }),
            after_deletion_and_restart: Shape::of(|shape| {
                shape.value((starts, reopened.log_start_offset()));
                shape.leader_epoch(reopened.last_deleted_epoch().unwrap_or(LeaderEpoch::NONE));
                shape.epochs(stored.iter());
                shape.epochs(epochs.into_iter().map(|(epoch, start)| (start, epoch)));
            }),
        };
        Ok(Self { contents, files, checkpointed_high_watermark: high_watermark, history })
    }
}

/// The records in the segments, including those below the log start offset.
fn stored_records(disk: &SimDisk) -> Result<Records> {
    let mut records = Records::default();
    for (_, bytes) in disk.files(Path::new(DIRECTORY), ".log") {
        for batch in Batches::new(bytes.into()) {
            let batch = batch?;
            records = records | Records::one(batch.base_offset(), batch.partition_leader_epoch());
        }
    }
    Ok(records)
}

type Transitions = HashMap<(Shared<Log>, Operation), Shared<Log>>;

/// Every state of a log that the search has reached.
#[derive(Default)]
pub(crate) struct Logs {
    config: LogConfig,
    rules: Rules,
    pool: Pool<Log>,
    empty: OnceLock<Shared<Log>>,
    transitions: Mutex<Transitions>,
}

impl Logs {
    pub(crate) fn new(syncs_each_record: bool, rules: Rules) -> Self {
        let config = LogConfig {
            retention_bytes: 0,
            segment_index_bytes: 1024,
            flush_messages: if syncs_each_record { 1 } else { i64::MAX },
            ..LogConfig::default()
        };
        Self { config, rules, ..Self::default() }
    }

    pub(crate) fn empty(&self) -> Shared<Log> {
        *self.empty.get_or_init(|| self.build(Vec::new()))
    }

    pub(crate) fn apply(&self, log: Shared<Log>, operation: Operation) -> Shared<Log> {
        if let Some(known) = self.transitions.lock().get(&(log, operation)) {
            return *known;
        }
        let next = self.build([&log.history[..], &[operation]].concat());
        self.transitions.lock().insert((log, operation), next);
        next
    }

    fn build(&self, history: Vec<Operation>) -> Shared<Log> {
        let log = Log::after(history.clone(), &self.config, self.rules);
        self.pool.share(log.unwrap_or_else(|error| panic!("{history:?} failed: {error:#}")))
    }

    /// The outages of this kind that each leave a different log, simplest first.
    pub(crate) fn outages(
        &self,
        log: Shared<Log>,
        high_watermark: Offset,
        shutdown: Shutdown,
    ) -> Vec<Outage> {
        let Contents { start, end, .. } = log.contents;
        let is_periodic = matches!(shutdown, Shutdown::Crash | Shutdown::PowerLoss);
        // Until records are deleted, recovery finds the epochs and the log start in the segments.
        let combinations = if !is_periodic {
            1
        } else if start == Offset::ZERO {
            2
        } else {
            8
        };
        let partial = (start.get().max(1)..end.get()).filter(|_| shutdown == Shutdown::PowerLoss);
        let mut found: Vec<(Shared<Log>, Outage)> = Vec::new();
        for written_back in [0].into_iter().chain(partial.map(|offset| offset as u8)) {
            for checkpoints in 0..combinations {
                let outage = Outage { shutdown, checkpoints, written_back };
                let log = self.apply(log, Operation::Restart(outage, high_watermark));
                if found.iter().all(|(other, _)| *other != log) {
                    found.push((log, outage));
                }
            }
        }
        found.into_iter().map(|(_, outage)| outage).collect()
    }
}

/// A log directory with one open log.
struct Volume {
    disk: SimDisk,
    dir: LogDir,
    log: storage::Log,
    rules: Rules,
}

fn offsets(offset: Option<Offset>) -> PartitionOffsets {
    offset.map(|offset| (TopicPartition::new(TOPIC, 0), offset)).into_iter().collect()
}

fn batch(offset: Offset, epoch: LeaderEpoch) -> Result<Bytes> {
    let mut batch = BatchBuilder::new(offset).leader_epoch(epoch);
    batch.append(NOW.wall_clock_ms, None, Some(b""), [])?;
    Ok(batch.build()?)
}

fn create_log(dir: &LogDir, config: &LogConfig, rules: Rules) -> Result<storage::Log> {
    let name = TopicPartition::new(TOPIC, 0);
    abandon_stray_under(dir, (&name, ANY_ID), rules, NOW)?;
    let mut log = dir.create_log(&name, ANY_ID, config.clone(), NOW)?;
    keep_manifest_under(&mut log, rules);
    log.sync_dir()?;
    dir.sync_dir()?;
    Ok(log)
}

impl Volume {
    fn open(disk: SimDisk, config: &LogConfig, rules: Rules) -> Result<Self> {
        let identity = Identity { cluster_id: TOPIC.to_owned(), node_id: NodeId(1) };
        let dir =
            LogDir::open(&DynDisk::new(disk.clone()), Path::new(DIRECTORY), &identity, ANY_ID)?;
        let options = LoadOptions { config_of: &|_| config.clone(), threads: 1 };
        let mut loaded = load_logs(&dir, options, &[], false, rules, NOW)?;
        let log = loaded.logs.pop().map_or_else(|| create_log(&dir, config, rules), Ok)?;
        Ok(Self { disk, dir, log, rules })
    }

    fn apply(mut self, operation: Operation) -> Result<Self> {
        let log = &mut self.log;
        let end = log.log_end_offset();
        if let Operation::Truncate(offset) | Operation::Reset(offset) = operation {
            self.dir.lower_checkpoints(log.topic_partition(), log.truncation_point(offset)?)?;
        }
        match operation {
            Operation::StartEpoch(epoch) => log.assign_leader_epoch(epoch)?,
            Operation::Append(epoch) => {
                log.append_as_leader(
                    &batch(Offset::ZERO, epoch)?,
                    epoch,
                    LeaderAppendOptions::CLIENT,
                    NOW,
                )?;
            }
            Operation::Copy(epoch, current) => {
                _ = log.append_as_follower(&batch(end, epoch)?, current, NOW)?
            }
            Operation::Truncate(offset) => _ = log.truncate_to(offset, NOW)?,
            Operation::Reset(offset) => log.truncate_fully_and_start_at(offset, None, NOW)?,
            Operation::RaiseStart(offset) => {
                log.increment_log_start(offset)?;
                if is_manifest_owed(log)
                    && let Some(ticket) = log.begin_flush_of(FlushScope::Manifest)?
                {
                    ticket.sync()?;
                    log.complete_flush(&ticket);
                }
            }
            Operation::Retain(high_watermark) => {
                _ = log.delete_old_segments(high_watermark, NOW)?
            }
            Operation::SetAside => {
                log.begin_flush_of(FlushScope::All)?.map_or(Ok(()), |ticket| ticket.sync())?;
                log.rename_unsynced(true)?;
                self.log = create_log(&self.dir, log.config(), self.rules)?;
            }
            Operation::Restart(outage, high_watermark) => {
                return self.restart(outage, high_watermark);
            }
        }
        Ok(self)
    }

    fn restart(self, outage: Outage, high_watermark: Offset) -> Result<Self> {
        let Self { disk, dir, mut log, rules } = self;
        let high_watermarks = offsets(Some(high_watermark));
        for checkpoint in outage.checkpoints() {
            match checkpoint {
                Checkpoint::HighWatermark => dir.write_high_watermarks(&high_watermarks)?,
                Checkpoint::LogStart => {
                    dir.write_log_start_offsets(&offsets(log.checkpointed_log_start()))?
                }
                Checkpoint::Epochs => {
                    log.begin_flush_of(FlushScope::Rolled)?
                        .map_or(Ok(()), |ticket| ticket.sync())?;
                }
            }
        }
        if outage.written_back > 0 {
            storage::internal::write_back(&disk, &log, Offset(outage.written_back.into()))?;
        }
        if outage.shutdown == Shutdown::Clean {
            dir.shut_down([&mut log].into_iter(), &high_watermarks, BrokerEpoch(0))?;
        }
        let config = log.config().clone();
        drop((dir, log));
        match outage.shutdown {
            Shutdown::Clean | Shutdown::Crash => {
                disk.crash(CrashKind::KeepPageCache, &mut SimRandom::new(0))
            }
            Shutdown::PowerLoss => disk.discard_unsynced_writes(),
            Shutdown::Wipe => disk.replace(),
        }
        Self::open(disk, &config, rules).context("recovery failed")
    }
}
