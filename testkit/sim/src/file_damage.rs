//! The ways in which one file of a log directory can be damaged (D01 to D03).

use std::path::Path;

use storage::{Disk, DiskFile, OpenMode};

use super::disk::SimDisk;

/// What happens to a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileDamage {
    /// It is deleted.
    Deleted,
    /// It loses all its bytes.
    Emptied,
    /// It loses the bytes from a position on.
    Shortened,
    /// Every byte becomes zero.
    Zeroed,
    /// One bit changes.
    WrongBit,
    /// It gets the contents that it had in a backup.
    OlderCopy,
}

impl std::fmt::Display for FileDamage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Deleted => "deleted",
            Self::Emptied => "emptied",
            Self::Shortened => "shortened",
            Self::Zeroed => "zeroed",
            Self::WrongBit => "given a wrong bit",
            Self::OlderCopy => "replaced by an older copy",
        })
    }
}

impl FileDamage {
    /// Every kind.
    pub const ALL: [Self; 6] = [
        Self::Deleted,
        Self::Emptied,
        Self::Shortened,
        Self::Zeroed,
        Self::WrongBit,
        Self::OlderCopy,
    ];

    /// Durably damages the file at `path`. `selector` picks a bit or a position. Returns false if that
    /// changes nothing.
    ///
    /// Changed bits are hidden from the invariant checker, which judges what the nodes do with them.
    ///
    /// # Errors
    /// There is no such file.
    pub fn apply(
        self,
        (disk, backup): (&SimDisk, &SimDisk),
        path: &Path,
        selector: u64,
    ) -> std::io::Result<bool> {
        let _inspection = disk.inspect();
        let file = disk.open(path, OpenMode::ReadWrite)?;
        let bytes = file.read_all()?;
        let position = (selector / 8) as usize % bytes.len().max(1);
        let replacement = match self {
            Self::Deleted => {
                disk.remove_file(path)?;
                return disk.sync_dir(path.parent().unwrap_or(path)).map(|()| true);
            }
            Self::WrongBit => {
                return disk.flip_bit(path, position, selector as u8).map(|()| !bytes.is_empty());
            }
            Self::Zeroed => {
                let bits = (0..bytes.len()).flat_map(|at| (0..8).map(move |bit| (at, bit)));
                let mut set = bits.filter(|(at, bit)| bytes[*at] >> bit & 1 == 1);
                set.try_for_each(|(at, bit)| disk.flip_bit(path, at, bit))?;
                return Ok(bytes.iter().any(|byte| *byte != 0));
            }
            Self::Emptied => Vec::new(),
            Self::Shortened => bytes[..position].to_vec(),
            Self::OlderCopy => match backup.open(path, OpenMode::Read) {
                Ok(older) => older.read_all()?,
                Err(_) => return Ok(false),
            },
        };
        file.write_at(&[&replacement], 0)?;
        file.set_len(replacement.len() as u64)?;
        file.sync_data().map(|()| replacement != bytes)
    }
}
