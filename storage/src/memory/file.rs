//! File handles of the in-memory disk. Every operation checks for injected faults first.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::disk::DiskFile;
use parking_lot::Mutex;

use super::{Faults, FileData, IoOperation, io_faults};

/// An open file on a [`SimDisk`](super::SimDisk).
#[derive(Clone, Debug)]
pub struct SimFile {
    handle: Arc<Handle>,
}

#[derive(Debug)]
struct Handle {
    id: u64,
    data: Arc<Mutex<FileData>>,
    path: PathBuf,
    faults: Arc<Mutex<Faults>>,
}

impl Handle {
    fn new(data: Arc<Mutex<FileData>>, path: PathBuf, faults: Arc<Mutex<Faults>>) -> Self {
        /// Ids are only compared for equality, so this global does not affect determinism.
        static NEXT_ID: AtomicU64 = AtomicU64::new(1);
        data.lock().handles += 1;
        Self { id: NEXT_ID.fetch_add(1, Ordering::Relaxed), data, path, faults }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        let mut data = self.data.lock();
        if data.locked_by == Some(self.id) {
            data.locked_by = None;
        }
        data.handles -= 1;
        if data.handles == 0 {
            data.drop_unwritten();
        }
    }
}

impl SimFile {
    pub(super) fn new(
        data: Arc<Mutex<FileData>>,
        path: PathBuf,
        faults: Arc<Mutex<Faults>>,
    ) -> Self {
        Self { handle: Arc::new(Handle::new(data, path, faults)) }
    }

    fn check(&self) -> io::Result<()> {
        self.handle.faults.lock().check(&self.handle.path)
    }

    fn check_change(&self) -> io::Result<()> {
        self.handle.faults.lock().check_change(&self.handle.path)
    }

    fn before(&self, call: IoOperation) -> io::Result<()> {
        // `set_len` cannot be torn, so it fails instead.
        match self.handle.faults.lock().io_faults.before(call, &self.handle.path)? {
            None => Ok(()),
            Some(_) => Err(io_faults::failed(call, &self.handle.path)),
        }
    }
}

impl DiskFile for SimFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.check()?;
        let mut faults = self.handle.faults.lock();
        faults.io_faults.before(IoOperation::Read, &self.handle.path)?;
        let data = self.handle.data.lock();
        let start = usize::try_from(position).unwrap_or(usize::MAX).min(data.bytes.len());
        let available = &data.bytes[start..];
        let count = available.len().min(buffer.len());
        buffer[..count].copy_from_slice(&available[..count]);
        let range = start..start + count;
        if faults.io_faults.is_inspecting() {
            for (at, mask) in data.bit_flips.iter().filter(|(at, _)| range.contains(at)) {
                buffer[at - start] ^= mask;
            }
        } else if let Some((at, mask)) =
            faults.io_faults.flips(IoOperation::Read, &self.handle.path, &data.bytes, range)
        {
            buffer[at - start] ^= mask;
        }
        Ok(count)
    }

    fn write_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        self.check_change()?;
        let mut faults = self.handle.faults.lock();
        let torn = faults.io_faults.before(IoOperation::Write, &self.handle.path)?;
        let mut data = self.handle.data.lock();
        let start = usize::try_from(position).map_err(io::Error::other)?;
        let mut bytes = parts.concat();
        if let Some(selector) = torn {
            bytes.truncate((selector % bytes.len().max(1) as u64) as usize);
        }
        let end = start + bytes.len();
        if end > data.bytes.len() {
            if faults.full {
                return Err(io::ErrorKind::StorageFull.into());
            }
            data.bytes.resize(end, 0);
        }
        data.bytes[start..end].copy_from_slice(&bytes);
        data.bit_flips.retain(|(at, _)| !(start..end).contains(at));
        if torn.is_some() {
            return Err(io_faults::failed(IoOperation::Write, &self.handle.path));
        }
        let path = &self.handle.path;
        if let Some(flip) =
            faults.io_faults.flips(IoOperation::Write, path, &data.bytes, start..end)
        {
            data.bytes[flip.0] ^= flip.1;
            data.bit_flips.push(flip);
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        self.check()?;
        Ok(self.handle.data.lock().bytes.len() as u64)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.check_change()?;
        self.before(IoOperation::Write)?;
        let len = usize::try_from(len).map_err(io::Error::other)?;
        let mut data = self.handle.data.lock();
        data.bytes.resize(len, 0);
        data.bit_flips.retain(|(at, _)| *at < len);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.check_change()?;
        self.before(IoOperation::Sync)?;
        if self.handle.data.lock().drop_unwritten() {
            return Err(io_faults::failed(IoOperation::Write, &self.handle.path));
        }
        self.handle.faults.lock().counters.syncs += 1;
        self.handle.data.lock().sync();
        Ok(())
    }

    fn try_lock(&self) -> io::Result<bool> {
        self.check()?;
        let mut data = self.handle.data.lock();
        if data.locked_by.is_some() {
            return Ok(data.locked_by == Some(self.handle.id));
        }
        data.locked_by = Some(self.handle.id);
        Ok(true)
    }

    fn as_std(&self) -> Option<&fs::File> {
        None
    }
}

impl FileData {
    /// Forgets a failed writeback, whose bytes then read as zeros. Returns false if there is none.
    pub(super) fn drop_unwritten(&mut self) -> bool {
        let Some(lost) = self.unwritten.take() else { return false };
        self.bytes.iter_mut().take(lost.end).skip(lost.start).for_each(|byte| *byte = 0);
        true
    }

    pub(super) fn sync(&mut self) {
        match self.bytes.strip_prefix(&self.durable[..]) {
            Some(appended) => self.durable.extend_from_slice(appended),
            None => self.durable.clone_from(&self.bytes),
        }
    }
}
