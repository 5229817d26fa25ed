//! Kafka's naming scheme for segment files and partition directories.

use protocol::{Offset, TopicId, TopicPartition};

/// A segment's log file.
pub(crate) const LOG: &str = "log";
/// An offset index.
pub(crate) const INDEX: &str = "index";
/// A time index.
pub(crate) const TIME_INDEX: &str = "timeindex";
/// An index of aborted transactions.
pub(crate) const TXN_INDEX: &str = "txnindex";
/// A producer state snapshot.
pub(crate) const SNAPSHOT: &str = "snapshot";
/// Marks the first local segment of a log whose earlier records are in the remote tier.
pub(crate) const TIERED: &str = "tiered";
/// Suffix of a file awaiting delayed removal.
pub(crate) const DELETED: &str = "deleted";
/// Suffix of a log file that was damaged, or cut off by damage.
pub(crate) const STRAY: &str = "stray";
/// Suffix of an incomplete file, which recovery discards.
pub(crate) const TEMPORARY: &str = "tmp";
/// Suffix of an incomplete file written by the log cleaner.
pub(crate) const CLEANED: &str = "cleaned";
/// Suffix of a complete cleaned file that is being swapped in.
pub(crate) const SWAP: &str = "swap";
/// Suffix of a partition directory awaiting removal.
pub(crate) const DELETE_SUFFIX: &str = "-delete";
/// Suffix of a copy that is moving in from another log directory.
pub(crate) const FUTURE_SUFFIX: &str = "-future";
/// Suffix of a partition directory that was not assigned to this broker at startup.
pub(crate) const STRAY_SUFFIX: &str = "-stray";
/// The file system limit on name length, in bytes.
pub(crate) const MAX_NAME_BYTES: usize = 255;

/// `<20 digits>.<extension>`.
pub(crate) fn file_name(base_offset: Offset, extension: &str) -> String {
    format!("{:020}.{extension}", base_offset.0)
}

/// Parses the offset from a name like `00000000000000000042.log` if it has `extension`.
pub(crate) fn parse_file_name(name: &str, extension: &str) -> Option<Offset> {
    let digits = name.strip_suffix(extension)?.strip_suffix('.')?;
    if digits.len() != 20 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    digits.parse().ok().map(Offset)
}

/// The kind of a log directory's subdirectory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum DirKind {
    /// A partition in use.
    Partition(TopicPartition),
    /// A partition whose removal is pending.
    Deleted,
    /// A replica that was moving in from another directory.
    Future,
    /// A replica that was not assigned to this broker at an earlier startup.
    Stray,
    /// Not a partition directory.
    Other,
}

/// The directory name of the controller's metadata log, within the first log directory or a
/// dedicated one.
pub const METADATA_DIR: &str = "__cluster_metadata-0";

/// Classifies a subdirectory by name.
pub(crate) fn dir_kind(name: &str) -> DirKind {
    if name.ends_with(DELETE_SUFFIX) {
        return DirKind::Deleted;
    }
    if name.ends_with(FUTURE_SUFFIX) {
        return DirKind::Future;
    }
    if name.ends_with(STRAY_SUFFIX) {
        return DirKind::Stray;
    }
    match name.rsplit_once('-') {
        Some((topic, partition)) if !topic.is_empty() => match partition.parse::<u32>() {
            Ok(number) if number <= i32::MAX as u32 => {
                DirKind::Partition(TopicPartition::new(topic, number as i32))
            }
            _ => DirKind::Other,
        },
        _ => DirKind::Other,
    }
}

/// The topic id as it appears in deleted and stray directory names.
pub(crate) fn topic_id_hex(topic_id: TopicId) -> String {
    format!("{:032x}", u128::from_be_bytes(topic_id.0))
}

/// Builds `topic-partition.<unique><suffix>` for a deleted or stray partition, shortening the topic
/// to fit the name limit.
pub(crate) fn retired_dir_name(partition: &TopicPartition, unique: &str, suffix: &str) -> String {
    let suffix = format!("-{}.{unique}{suffix}", partition.partition);
    let max_topic_bytes = MAX_NAME_BYTES.saturating_sub(suffix.len());
    let mut topic = &*partition.topic;
    while topic.len() > max_topic_bytes {
        // Valid topic names are ASCII, but one parsed from an unknown directory may not be.
        let mut end = topic.len() - 1;
        while !topic.is_char_boundary(end) {
            end -= 1;
        }
        topic = &topic[..end];
    }
    format!("{topic}{suffix}")
}
