//! An encoded message is a list of parts, each a buffer or a file region. Records stay separate
//! from the surrounding fields, so a Fetch response can pass them to `sendfile`.

use std::fmt::Debug;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

/// A region of a log file that holds record batches. The bytes in it do not change.
pub trait FileRegion: Debug + Send + Sync {
    /// Length in bytes; the same at every call.
    fn len(&self) -> usize;

    /// Whether the region holds nothing.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Reads the whole region into memory.
    fn read(&self) -> io::Result<Bytes>;

    /// The open file and the region's position in it, for `sendfile`; `None` where there is no real
    /// file, as in the simulator: then use [`FileRegion::read`].
    fn file(&self) -> Option<(&File, u64)>;

    /// The directory that held the file when the region was created, if any. Used to attribute a
    /// read error to a log directory.
    fn dir(&self) -> Option<&Path> {
        #[allow(deprecated)]
        self.folder()
    }

    /// The released name of [`FileRegion::dir`]. A trait's method cannot live in another module.
    #[doc(hidden)]
    #[cfg_attr(clippy, deprecated = "use `dir`")]
    fn folder(&self) -> Option<&Path> {
        None
    }
}

/// The value of a `records` field: record batches, in memory or still in their file.
#[derive(Clone, Debug)]
pub enum Records {
    /// Batches in memory.
    Bytes(Bytes),
    /// Batches in a file.
    File(Arc<dyn FileRegion>),
}

impl Records {
    /// Empty records. Prefer this to null, which some clients reject.
    pub const fn empty() -> Records {
        Records::Bytes(Bytes::new())
    }

    /// Size in bytes.
    pub fn len(&self) -> usize {
        match self {
            Records::Bytes(bytes) => bytes.len(),
            Records::File(region) => region.len(),
        }
    }

    /// Whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the bytes, reading them from the file if necessary.
    pub fn read(&self) -> io::Result<Bytes> {
        match self {
            Records::Bytes(bytes) => Ok(bytes.clone()),
            Records::File(region) => region.read(),
        }
    }
}

impl Default for Records {
    fn default() -> Self {
        Records::empty()
    }
}

impl From<Bytes> for Records {
    fn from(bytes: Bytes) -> Self {
        Records::Bytes(bytes)
    }
}

impl PartialEq for Records {
    /// Bytes compare by content. File regions compare by identity: comparing must not read disks.
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Records::Bytes(a), Records::Bytes(b)) => a == b,
            (Records::File(a), Records::File(b)) => Arc::ptr_eq(a, b),
            _ => false,
        }
    }
}

/// A piece of an encoded message, to be sent after the pieces before it.
#[derive(Clone, Debug)]
pub enum Part {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A region of a file.
    File(Arc<dyn FileRegion>),
}

impl Part {
    /// Size in bytes.
    pub fn len(&self) -> usize {
        match self {
            Part::Bytes(bytes) => bytes.len(),
            Part::File(region) => region.len(),
        }
    }

    /// Whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl From<Records> for Part {
    fn from(records: Records) -> Self {
        match records {
            Records::Bytes(bytes) => Part::Bytes(bytes),
            Records::File(region) => Part::File(region),
        }
    }
}

/// The size of all parts together, in bytes.
pub fn parts_len(parts: &[Part]) -> usize {
    parts.iter().map(Part::len).sum()
}

/// Joins the parts in memory, reading file regions. One part in memory is handed on without a copy.
pub fn join_parts(mut parts: Vec<Part>) -> io::Result<Bytes> {
    if let [Part::Bytes(bytes)] = parts.as_mut_slice() {
        return Ok(std::mem::take(bytes));
    }
    let mut joined = BytesMut::with_capacity(parts_len(&parts));
    for part in &parts {
        match part {
            Part::Bytes(bytes) => joined.extend_from_slice(bytes),
            Part::File(region) => joined.extend_from_slice(&region.read()?),
        }
    }
    Ok(joined.freeze())
}
