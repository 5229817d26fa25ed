//! Kafka's naming scheme for segment files and partition directories.

use protocol::{Offset, TopicId, TopicPartition, Uuid};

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
/// Suffix of the old files of a log that has moved to another log directory.
pub(crate) const MOVED_SUFFIX: &str = "-moved";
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
    digits.parse().ok().filter(|_| is_offset(digits)).map(Offset)
}

/// Whether `text` is an offset as file names have it.
pub(crate) fn is_offset(text: &str) -> bool {
    text.len() == 20 && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// The kind of a log directory's subdirectory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum DirKind {
    /// A partition in use.
    Partition(TopicPartition),
    /// A partition whose removal is pending.
    Deleted,
    /// A stray replica, or one side of a move between log directories.
    SetAside,
    /// Not a partition directory.
    Other,
}

/// The directory name of the controller's metadata log, within the first log directory or a
/// dedicated one.
pub const METADATA_DIR: &str = "__cluster_metadata-0";

/// Classifies a subdirectory by name. Only the exact forms that Highwater writes count.
pub(crate) fn dir_kind(name: &str) -> DirKind {
    let has = |suffix| parse_retired(name, suffix).is_some();
    if has(DELETE_SUFFIX) {
        DirKind::Deleted
    } else if has(FUTURE_SUFFIX) || has(MOVED_SUFFIX) || has(STRAY_SUFFIX) {
        DirKind::SetAside
    } else {
        parse_partition(name).map_or(DirKind::Other, DirKind::Partition)
    }
}

fn parse_partition(name: &str) -> Option<TopicPartition> {
    let (topic, digits) = name.rsplit_once('-')?;
    let index = digits.parse::<i32>().ok().filter(|index| index.to_string() == digits)?;
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (!topic.is_empty() && topic.bytes().all(is_legal)).then(|| TopicPartition::new(topic, index))
}

/// Parses `topic-partition.<id><suffix>`, whose id may be followed by a dot and a counter.
pub(crate) fn parse_retired(name: &str, suffix: &str) -> Option<(TopicPartition, Uuid)> {
    let parse = |stem: &str| {
        let (partition, hex) = stem.rsplit_once('.')?;
        let id = Uuid(u128::from_str_radix(hex, 16).ok()?.to_be_bytes());
        (topic_id_hex(id) == hex).then_some((parse_partition(partition)?, id))
    };
    let stem = name.strip_suffix(suffix)?;
    parse(stem).or_else(|| {
        let (stem, counter) = stem.rsplit_once('.')?;
        counter.parse::<u32>().ok().and_then(|_| parse(stem))
    })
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
    format!("{:.max_topic_bytes$}{suffix}", partition.topic)
}
