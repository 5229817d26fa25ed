//! Path operations of the in-memory disk: open, rename, remove, list and directory sync.

use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{DiskState, EMFILE, Entry, FileData, IoOperation, NameChange, SimDisk, SimFile};
use crate::disk::{DirEntry, Disk, OpenMode};

impl Disk for SimDisk {
    type File = SimFile;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<SimFile> {
        let mut state = self.state.lock();
        state.faults.lock().counters.opens += 1;
        state.faults.lock().take_descriptor()?;
        let existing = state.current.get(path).cloned();
        if mode == OpenMode::Truncate || existing.is_none() {
            state.check_change(path)?;
        } else {
            state.check(path)?;
        }
        state.before(IoOperation::Open, path)?;
        let existing = match existing {
            Some(Entry::Dir) => return Err(io::ErrorKind::IsADirectory.into()),
            Some(Entry::File(file)) => Some(file),
            None => None,
        };
        let data = match (existing, mode) {
            (Some(file), OpenMode::Truncate) => {
                let mut data = file.lock();
                data.bytes.clear();
                data.bit_flips.clear();
                drop(data);
                file
            }
            (Some(file), _) => file,
            (None, OpenMode::Create | OpenMode::Truncate) => {
                let parent = path.parent().unwrap_or(Path::new(""));
                if !matches!(state.current.get(parent), Some(Entry::Dir)) {
                    return Err(io::ErrorKind::NotFound.into());
                }
                let file = Arc::new(Mutex::new(FileData::default()));
                state.change(NameChange::Put(path.to_path_buf(), Entry::File(file.clone())));
                file
            }
            (None, _) => return Err(io::ErrorKind::NotFound.into()),
        };
        let faults = state.faults.clone();
        Ok(SimFile::new(data, path.to_path_buf(), faults))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_change(from)?;
        state.check(to)?;
        state.before(IoOperation::Rename, from)?;
        let entry = state.current.get(from).cloned().ok_or(io::ErrorKind::NotFound)?;
        if state.current.subtree(to).any(|(path, _)| path.parent() == Some(to)) {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        state.change(NameChange::Rename(from.to_path_buf(), to.to_path_buf(), entry));
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_change(path)?;
        match state.current.get(path) {
            Some(Entry::File(_)) => {
                state.change(NameChange::Remove(path.to_path_buf()));
                Ok(())
            }
            Some(Entry::Dir) => Err(io::ErrorKind::IsADirectory.into()),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_change(path)?;
        if !matches!(state.current.get(path), Some(Entry::Dir)) {
            return Err(io::ErrorKind::NotFound.into());
        }
        if state.current.subtree(path).any(|(other, _)| other != path) {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        state.change(NameChange::Remove(path.to_path_buf()));
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let state = self.state.lock();
        state.faults.lock().take_descriptor()?;
        state.check(dir)?;
        if !matches!(state.current.get(dir), Some(Entry::Dir)) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let mut entries = Vec::new();
        for (path, entry) in state.current.subtree(dir) {
            if path.parent() != Some(dir) {
                continue;
            }
            let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
                continue;
            };
            entries.push(DirEntry { name: name.to_string(), is_dir: matches!(entry, Entry::Dir) });
        }
        entries.sort();
        Ok(entries)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_change(dir)?;
        let mut missing = Vec::new();
        for ancestor in dir.ancestors() {
            match state.current.get(ancestor) {
                Some(Entry::Dir) => break,
                Some(Entry::File(_)) => return Err(io::ErrorKind::NotADirectory.into()),
                None => missing.push(ancestor.to_path_buf()),
            }
        }
        for ancestor in missing.into_iter().rev() {
            state.change(NameChange::Put(ancestor, Entry::Dir));
        }
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.faults.lock().take_descriptor()?;
        if state.faults.lock().refuses_dir_syncs {
            return Err(io::Error::from_raw_os_error(EMFILE));
        }
        state.check_change(dir)?;
        state.before(IoOperation::Sync, dir)?;
        state.faults.lock().counters.syncs += 1;
        let DiskState { journal, durable, is_unordered, .. } = &mut *state;
        let is_covered =
            |change: &mut NameChange| !*is_unordered || change.path().parent() == Some(dir);
        for change in journal.extract_if(.., is_covered) {
            change.apply(durable);
        }
        Ok(())
    }

    fn can_sync_tree(&self, _dir: &Path) -> bool {
        true
    }

    fn sync_tree(&self, dir: &Path, _witness: Option<&std::fs::File>) -> io::Result<()> {
        self.sync_dir(dir)?;
        if std::mem::take(&mut self.state.lock().faults.lock().has_writeback_error) {
            return Err(super::io_faults::failed(IoOperation::Write, dir));
        }
        let DiskState { journal, durable, current, .. } = &mut *self.state.lock();
        for change in journal.extract_if(.., |change| change.path().starts_with(dir)) {
            change.apply(durable);
        }
        for (_, entry) in current.subtree(dir) {
            if let Entry::File(file) = entry {
                file.lock().sync();
            }
        }
        Ok(())
    }

    fn page_cache_id(&self, _path: &Path) -> Option<String> {
        Some(self.state.lock().page_cache_id.to_string())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let state = self.state.lock();
        state.check(path)?;
        Ok(state.current.get(path).is_some())
    }
}
