//! Flushing and closing a log.
//!
//! Syncing is slow, so a flush has three steps: [`Log::begin_flush`] under the partition lock,
//! [`FlushTicket::sync`] outside it, and [`Log::complete_flush`] under it again. The last step
//! advances the recovery point to the log end seen by the first, unless the log was truncated in
//! between.

use std::marker::PhantomData;
use std::path::PathBuf;

use protocol::Offset;
use replication::time::{Instant, Now};

use super::Log;
use crate::disk::{Disk, DiskFile};
use crate::dyn_disk::{DynDisk, DynFile};
use crate::error::{IoContext, Result};
use crate::segment::Segment;

/// A flush in progress.
#[derive(Debug)]
pub struct FlushTicket<D: Disk = DynDisk> {
    disk: DynDisk,
    dir: PathBuf,
    files: Vec<DynFile>,
    /// The directory version that this flush covers, if the directory needs syncing.
    dir_version: Option<u64>,
    up_to: Offset,
    sealed: Vec<Offset>,
    truncations: u64,
    disk_type: PhantomData<fn() -> D>,
}

impl<D: Disk> FlushTicket<D> {
    /// Blocks until the data is durable.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn sync(&self) -> Result<()> {
        for file in &self.files {
            file.sync_data().at("sync", &self.dir)?;
        }
        if self.dir_version.is_some() {
            self.disk.sync_dir(&self.dir).at("sync", &self.dir)?;
        }
        Ok(())
    }
}

impl<D: Disk> Log<D> {
    /// Collects the files to sync. Returns `None` if everything is already durable.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn begin_flush(&mut self) -> Result<Option<FlushTicket<D>>> {
        self.check_not_interrupted()?;
        let up_to = self.log_end_offset();
        if up_to <= self.recovery_point && self.is_dir_synced() {
            return Ok(None);
        }
        let active = self.segments.len() - 1;
        let mut files = Vec::new();
        let mut sealed = Vec::new();
        for (at, segment) in self.segments.iter_mut().enumerate() {
            if segment.is_synced() {
                continue;
            }
            // Recovery rebuilds the active segment's indexes but trusts those of sealed segments
            // below the recovery point, so only the latter need syncing.
            if at == active {
                files.push(segment.log_file());
            } else {
                segment.persist_indexes()?;
                files.extend(segment.files()?);
                sealed.push(segment.base_offset());
            }
        }
        Ok(Some(FlushTicket {
            disk: self.disk.clone(),
            dir: self.dir.clone(),
            files,
            dir_version: (!self.is_dir_synced()).then_some(self.dir_version),
            up_to,
            sealed,
            truncations: self.truncations,
            disk_type: PhantomData,
        }))
    }

    /// Advances the recovery point after `ticket` has been synced.
    pub fn complete_flush(&mut self, ticket: &FlushTicket<D>) {
        if ticket.truncations != self.truncations {
            return;
        }
        let last = self.segments.len() - 1;
        for segment in &mut self.segments[..last] {
            if ticket.sealed.contains(&segment.base_offset()) {
                segment.mark_synced();
            }
        }
        self.recovery_point = self.recovery_point.max(ticket.up_to);
        if self.recovery_point == self.log_end_offset() {
            self.unflushed_since = None;
        }
        // Directory changes made since `begin_flush` are left for the next flush.
        self.synced_dir_version = self.synced_dir_version.max(ticket.dir_version.unwrap_or(0));
    }

    /// Runs all three flush steps synchronously.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn flush(&mut self) -> Result<()> {
        if let Some(ticket) = self.begin_flush()? {
            ticket.sync()?;
            self.complete_flush(&ticket);
        }
        Ok(())
    }

    /// Syncs the partition directory if its entries have changed.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn sync_dir(&mut self) -> Result<()> {
        if !self.is_dir_synced() {
            self.disk.sync_dir(&self.dir).at("sync", &self.dir)?;
            self.synced_dir_version = self.dir_version;
        }
        Ok(())
    }

    fn is_dir_synced(&self) -> bool {
        self.synced_dir_version == self.dir_version
    }

    /// Whether a flush needs only the active log file, which is already open.
    pub(super) fn is_flush_ready(&self) -> bool {
        let sealed = &self.segments[..self.segments.len() - 1];
        self.is_dir_synced() && sealed.iter().all(Segment::is_synced)
    }

    /// When the next flush is due according to `flush.ms`.
    pub fn next_flush(&self) -> Option<Instant> {
        let wait = u64::try_from(self.config.flush_ms).ok()?;
        self.unflushed_since.map(|since| since + std::time::Duration::from_millis(wait))
    }

    /// Flushes if `flush.ms` has elapsed. Returns true if it flushed.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn maybe_flush(&mut self, now: Now) -> Result<bool> {
        match self.next_flush() {
            Some(due) if due <= now.monotonic => self.flush().map(|()| true),
            _ => Ok(false),
        }
    }

    /// Completes the indexes, writes a producer snapshot and syncs the log, so that startup after a
    /// clean shutdown need not scan it.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn close(&mut self) -> Result<()> {
        self.check_not_interrupted()?;
        let end = self.log_end_offset();
        if self.is_unused() {
            return Ok(());
        }
        self.active_mut().finish_indexes()?;
        self.producers.set_map_end_offset(end);
        self.write_snapshot_if_due()?;
        for segment in &mut self.segments {
            if !segment.is_synced() {
                segment.sync()?;
            }
        }
        self.disk.sync_dir(&self.dir).at("sync", &self.dir)?;
        self.synced_dir_version = self.dir_version;
        self.recovery_point = end;
        self.unflushed_since = None;
        Ok(())
    }

    /// Whether the log has never held data. It then needs no sync, because startup treats empty and
    /// missing files alike. Most internal topic partitions are in this state.
    pub(super) fn is_unused(&self) -> bool {
        self.was_empty && self.truncations == 0 && self.log_end_offset() == Offset::ZERO
    }
}
