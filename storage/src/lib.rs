//! Partition logs in Kafka's on-disk format.
//!
//! - [`Log`] is one partition: segments, indexes, leader epochs and producer state.
//! - [`LogDir`] is one entry of `log.dirs`. It loads logs and maintains their [`checkpoint`] files.
//! - [`LogMove`] and [`moves`] move a log between log directories.
//! - [`cleaner`] implements log compaction.
//! - [`Disk`] abstracts the file system. `RealDisk` (feature `host`) uses the operating system, and
//!   [`memory::SimDisk`] simulates crashes and I/O faults.
//! - [`FileCache`] bounds the number of open log files.
//! - `faults` (feature `host`) injects power loss, slow syncs and a full disk into real files.

mod batches;
pub mod checkpoint;
pub mod cleaner;
// Only this workspace is compiled by its own Clippy run, so users see no deprecation.
#[cfg_attr(clippy, deprecated = "use the successor that this adapter calls")]
mod compat;
mod config;
mod dir_checkpoints;
pub mod disk;
mod dyn_disk;
mod error;
#[cfg(feature = "host")]
pub mod faults;
mod file_cache;
mod file_sync;
mod files;
mod index_file;
#[doc(hidden)]
pub mod internal;
mod log;
pub mod log_dir;
mod manifest;
pub mod memory;
pub mod moves;
mod offset_index;
pub mod own_files;
mod parallel;
mod patch;
mod recent;
mod remote;
mod reserve;
mod scan;
mod segment;
mod segment_path;
mod segment_recover;
mod segment_sync;
mod slice;
mod time_index;
mod txn_index;
mod validation;

pub use config::LogConfig;
pub use disk::{DirEntry, Disk, DiskFile, DiskSpace, OpenMode};
#[cfg(feature = "host")]
pub use disk::{RealDisk, RealFile, TemporaryDisk, watch_syncs};
pub use dyn_disk::{DynDisk, DynFile};
pub use error::{LogError, Result, is_out_of_descriptors};
pub use file_cache::FileCache;
pub use files::METADATA_DIR;
pub use log::{
    AdoptedRemoval, AppendInfo, BatchSlice, BatchTimestamp, Cleanable, FetchDataInfo, FlushScope,
    FlushTicket, LeaderAppend, LeaderAppendOptions, Log, LogMove, MoveProgress, OpenLog, Repair,
    Swap, TimestampAndOffset,
};
pub use log_dir::{Identity, LoadOptions, LoadedLogs, LogDir, LogDirError, choose_dir};
pub use own_files::remove_partition_dir;
pub use parallel::map_in_parallel;
pub use segment_recover::PrefixCopy;
pub use slice::LogSlice;
pub use txn_index::AbortedTransaction;

#[doc(hidden)]
#[allow(deprecated)]
pub use compat::*;
