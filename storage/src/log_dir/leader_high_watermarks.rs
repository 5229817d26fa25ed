//! A table of the leaders' latest high watermarks, which survives the kill of their process (H12).
//!
//! A leader that restarts below `min.insync.replicas` cannot commit, so it would hide the records since the
//! last checkpoint until a follower returns. Each entry is overwritten in place and never synced. It names
//! the leader epoch of the last committed record, so an outdated one is still true of any log that has
//! that record, and nothing has to withdraw it.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::{Buf, BufMut};
use parking_lot::Mutex;
use protocol::{LeaderEpoch, Offset, TopicId, Uuid};

use super::LogDir;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::dyn_disk::DynFile;
use crate::log::Log;

pub(crate) const LEADER_HIGH_WATERMARKS: &str = "leader-high-watermarks";

/// A topic id, a partition, a leader epoch and a high watermark, in big-endian order. Their CRC32C follows.
const FIELDS_BYTES: usize = 16 + 4 + 4 + 8;
const ENTRY_BYTES: usize = FIELDS_BYTES + 4;

/// The table of one broker.
#[derive(Debug)]
pub struct LeaderHighWatermarks {
    file: DynFile,
    /// What the previous process left, until each log has taken its entry.
    found: Mutex<BTreeMap<(TopicId, i32), (LeaderEpoch, Offset)>>,
    positions: Mutex<Positions>,
}

#[derive(Debug, Default)]
struct Positions {
    free: Vec<u64>,
    end: u64,
}

/// One replica's entry. It has a position in the file from its first write on.
#[derive(Debug)]
pub struct HighWatermarkEntry {
    table: Arc<LeaderHighWatermarks>,
    position: Option<u64>,
}

impl<D: Disk> LogDir<D> {
    /// Reads the table in this directory, and empties its file.
    ///
    /// # Errors
    /// The file cannot be created or read.
    pub fn open_leader_high_watermarks(&self) -> io::Result<Arc<LeaderHighWatermarks>> {
        let file = self.disk.open(&self.path.join(LEADER_HIGH_WATERMARKS), OpenMode::Create)?;
        let mut found = BTreeMap::new();
        for entry in file.read_all()?.as_chunks::<ENTRY_BYTES>().0 {
            let (mut fields, checksum) = entry.split_at(FIELDS_BYTES);
            if checksum == crc32c::crc32c(fields).to_be_bytes() {
                let key = (Uuid(fields.get_u128().to_be_bytes()), fields.get_i32());
                let value = (LeaderEpoch(fields.get_i32()), Offset(fields.get_i64()));
                // A replica that was removed and added again can have two entries.
                let latest = found.entry(key).or_insert(value);
                *latest = value.max(*latest);
            }
        }
        file.set_len(0)?;
        Ok(Arc::new(LeaderHighWatermarks {
            file,
            found: found.into(),
            positions: Mutex::default(),
        }))
    }
}

impl LeaderHighWatermarks {
    /// Returns an entry for `log`, and the high watermark that the previous process recorded, if the log
    /// still has the records below it.
    pub fn entry_of(self: &Arc<Self>, log: &Log) -> (HighWatermarkEntry, Option<Offset>) {
        let mut entry = HighWatermarkEntry { table: Arc::clone(self), position: None };
        let key = log.topic_id().map(|topic| (topic, log.topic_partition().partition));
        let found = key.and_then(|key| self.found.lock().remove(&key));
        let valid = found.filter(|(epoch, offset)| epoch_below(log, *offset) == Some(*epoch));
        let high_watermark = valid.map(|(_, offset)| offset);
        if let Some(high_watermark) = high_watermark {
            entry.record(log, high_watermark);
        }
        (entry, high_watermark)
    }
}

impl HighWatermarkEntry {
    /// Records that the records of `log` below `high_watermark` are committed. A failure only leaves a
    /// restart with the checkpoint, so it is not an error.
    pub fn record<D: Disk>(&mut self, log: &Log<D>, high_watermark: Offset) {
        let Some((topic, epoch)) = log.topic_id().zip(epoch_below(log, high_watermark)) else {
            return;
        };
        let mut entry = [0; FIELDS_BYTES];
        let mut fields = &mut entry[..];
        fields.put_slice(&topic.0);
        fields.put_i32(log.topic_partition().partition);
        fields.put_i32(epoch.get());
        fields.put_i64(high_watermark.get());
        let position = *self.position.get_or_insert_with(|| self.table.positions.lock().take());
        let checksum = crc32c::crc32c(&entry).to_be_bytes();
        if let Err(error) = self.table.file.write_at(&[&[&entry[..], &checksum].concat()], position)
        {
            tracing::debug!(partition = %log.topic_partition(), %error, "cannot record the high watermark");
        }
    }
}

impl Drop for HighWatermarkEntry {
    fn drop(&mut self) {
        self.table.positions.lock().free.extend(self.position);
    }
}

impl Positions {
    fn take(&mut self) -> u64 {
        self.free.pop().unwrap_or_else(|| {
            self.end += ENTRY_BYTES as u64;
            self.end - ENTRY_BYTES as u64
        })
    }
}

/// The leader epoch of the record just below `offset`, if the log has that record.
fn epoch_below<D: Disk>(log: &Log<D>, offset: Offset) -> Option<LeaderEpoch> {
    let has_record = log.log_start_offset() < offset && offset <= log.log_end_offset();
    has_record.then(|| log.epochs().epoch_at(Offset(offset.get() - 1)))?
}
